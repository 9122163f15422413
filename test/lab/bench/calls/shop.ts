/** The tables of the guide's page on PostgreSQL, with their rows and queries. */

/** So many users and organisations are read. There are more than calls in flight, so that none share a read. */
export const ids = 256

const [users, organisations, todosOfEach] = [10_000, 2000, 20]

/** The first todo of an organisation has the organisation's id. */
export const tables = `
  create table users (id int primary key, name text not null, email text not null);
  create table todos (id int primary key, org_id int not null, author int not null references users,
    title text not null, is_done boolean not null default false);
  insert into users select n, 'User ' || n, 'user.' || n || '@example.org' from generate_series(0, ${users - 1}) n;
  insert into todos select n, n % ${organisations}, n * 7 % ${users - 1}, 'Buy green tea for meeting ' || n
    from generate_series(0, ${organisations * todosOfEach - 1}) n;
  create index on todos (org_id);
  analyze`

/** Each query takes an id, and finds so many rows by an index. */
export const queries = {
  user: { text: "select id, name, email from users where id = $1", rows: 1 },
  todos: {
    text: "select title, name, author from todos join users on users.id = author where org_id = $1",
    rows: todosOfEach
  }
}

/** Changes one todo of the organisation whose id is the parameter. */
export const writeOne = "update todos set is_done = not is_done where id = $1"

/** Changes one todo in each organisation whose id is below the parameter. */
export const write = "update todos set is_done = not is_done where id < $1"
