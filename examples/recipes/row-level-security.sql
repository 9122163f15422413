-- Users can read and add their own drafts while they are members of the tenant.
-- Run this as your service's role. If that lacks CREATEROLE, let an administrator create and grant app_user.
create table memberships (user_id int, tenant_id text, primary key (user_id, tenant_id));
create table drafts (tenant_id text not null, author int not null, title text not null);

create role app_user;
grant app_user to current_user;
grant select on memberships to app_user;
grant select, insert on drafts to app_user;

alter table drafts enable row level security;
create policy own_drafts on drafts to app_user using (
  tenant_id = current_setting('app.tenant_id')
  and author = current_setting('app.user_id')::int
  and exists (select from memberships as m
    where m.user_id = drafts.author and m.tenant_id = drafts.tenant_id));
