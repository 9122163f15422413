/** What effect-ghostdb/v4 0.11.0 offers. Written by recordDeclarations.ts; README.md explains it. */
import type * as Cause from "effect/Cause"
import type * as Config from "effect/Config"
import type * as Context from "effect/Context"
import type * as DateTime from "effect/DateTime"
import type * as Duration from "effect/Duration"
import type * as Effect from "effect/Effect"
import type * as Equivalence from "effect/Equivalence"
import type * as FileSystem from "effect/FileSystem"
import type * as HttpClient from "effect/http/HttpClient"
import type * as KeyValueStore from "effect/persistence/KeyValueStore"
import type * as Layer from "effect/Layer"
import type * as Metric from "effect/Metric"
import type * as Option from "effect/Option"
import type * as Path from "effect/Path"
import type * as Persistence from "effect/persistence/Persistence"
import type * as RateLimiter from "effect/persistence/RateLimiter"
import type * as Redacted from "effect/Redacted"
import type * as Request from "effect/Request"
import type * as RequestResolver from "effect/RequestResolver"
import type * as Result from "effect/Result"
import type * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as SqlClient from "effect/sql/SqlClient"
import type * as SqlError from "effect/sql/SqlError"
import type * as Stream from "effect/Stream"
import type * as Types from "effect/Types"
import type { Cluster } from "ioredis"
import type { Redis } from "ioredis"
import type * as ghostdb from "effect-ghostdb/v4"
import type * as ghostdbGhostDB from "effect-ghostdb/v4/GhostDB"
import type * as ghostdbKeyValueStore from "effect-ghostdb/v4/KeyValueStore"
import type * as ghostdbPersistence from "effect-ghostdb/v4/Persistence"
import type * as ghostdbRateLimiter from "effect-ghostdb/v4/RateLimiter"
import type * as ghostdbOutbox from "effect-ghostdb/v4/Outbox"
import type * as ghostdbRedis from "effect-ghostdb/v4/Redis"
import type { Calls, Gives, Takes } from "./promise.ts"

export { CacheNode as ghostdb_CacheNode, Client as ghostdb_Client, ClientMetrics as ghostdb_ClientMetrics, Dialect as ghostdb_Dialect, FailureReason as ghostdb_FailureReason, FetchTransport as ghostdb_FetchTransport, Gateway as ghostdb_Gateway, GhostDB as ghostdb_GhostDB, GhostDBConfig as ghostdb_GhostDBConfig, GhostDBLive as ghostdb_GhostDBLive, GhostDBMemory as ghostdb_GhostDBMemory, GhostDBOff as ghostdb_GhostDBOff, GhostDBTest as ghostdb_GhostDBTest, HttpClientTransport as ghostdb_HttpClientTransport, Invalidations as ghostdb_Invalidations, KeyError as ghostdb_KeyError, LoadTimeout as ghostdb_LoadTimeout, Monitor as ghostdb_Monitor, NearCache as ghostdb_NearCache, NoMoreServers as ghostdb_NoMoreServers, NodeFailure as ghostdb_NodeFailure, NodeServer as ghostdb_NodeServer, NodesFile as ghostdb_NodesFile, NodesFileError as ghostdb_NodesFileError, Probe as ghostdb_Probe, RaftGroup as ghostdb_RaftGroup, Resolver as ghostdb_Resolver, Ring as ghostdb_Ring, RingPlan as ghostdb_RingPlan, SnitchMetrics as ghostdb_SnitchMetrics, SocketTransport as ghostdb_SocketTransport, Stats as ghostdb_Stats, TestCluster as ghostdb_TestCluster, Transactions as ghostdb_Transactions, Transport as ghostdb_Transport, WatchdogMetrics as ghostdb_WatchdogMetrics, type AuditOptions as ghostdb_AuditOptions, type AuditStats as ghostdb_AuditStats, type BoundStore as ghostdb_BoundStore, type CacheEvent as ghostdb_CacheEvent, type CachedFunction as ghostdb_CachedFunction, type CachedOptions as ghostdb_CachedOptions, type CallDecodeError as ghostdb_CallDecodeError, type ClientOptions as ghostdb_ClientOptions, type ConsistentNearCacheOptions as ghostdb_ConsistentNearCacheOptions, type DataCommands as ghostdb_DataCommands, type DeadNode as ghostdb_DeadNode, type DecodeError as ghostdb_DecodeError, type DeleteResult as ghostdb_DeleteResult, type DurationLike as ghostdb_DurationLike, type DurationText as ghostdb_DurationText, type ExactFreshnessOptions as ghostdb_ExactFreshnessOptions, type ExpireOptions as ghostdb_ExpireOptions, type Expiry as ghostdb_Expiry, type FailureOptions as ghostdb_FailureOptions, type Fault as ghostdb_Fault, type FlushResult as ghostdb_FlushResult, type FreshnessOptions as ghostdb_FreshnessOptions, type FunctionOptions as ghostdb_FunctionOptions, type GetOrElseOptions as ghostdb_GetOrElseOptions, type GhostDBOptions as ghostdb_GhostDBOptions, type GhostDBService as ghostdb_GhostDBService, type IfExact as ghostdb_IfExact, type InjectOptions as ghostdb_InjectOptions, type InjectedFault as ghostdb_InjectedFault, type Instance as ghostdb_Instance, type Invalidating as ghostdb_Invalidating, type Invalidation as ghostdb_Invalidation, type Json as ghostdb_Json, type JsonEncoded as ghostdb_JsonEncoded, type KeyErrorOf as ghostdb_KeyErrorOf, type KeyResult as ghostdb_KeyResult, type LiveNode as ghostdb_LiveNode, type Loader as ghostdb_Loader, type LockOptions as ghostdb_LockOptions, type LookupResult as ghostdb_LookupResult, type Memoized as ghostdb_Memoized, type MemoryOptions as ghostdb_MemoryOptions, type Metrics as ghostdb_Metrics, type MissReason as ghostdb_MissReason, type NamedStore as ghostdb_NamedStore, type NamedStoreOptions as ghostdb_NamedStoreOptions, type NamespaceRule as ghostdb_NamespaceRule, type NearCacheLayerOptions as ghostdb_NearCacheLayerOptions, type NearCacheOptions as ghostdb_NearCacheOptions, type NearCacheService as ghostdb_NearCacheService, type NearCacheStats as ghostdb_NearCacheStats, type NeedsExactExpiry as ghostdb_NeedsExactExpiry, type NodeFault as ghostdb_NodeFault, type NotJson as ghostdb_NotJson, type NotJsonEncoded as ghostdb_NotJsonEncoded, type NotJsonReason as ghostdb_NotJsonReason, type NotStoredReason as ghostdb_NotStoredReason, type OnDecodeError as ghostdb_OnDecodeError, type OnOutage as ghostdb_OnOutage, type OptionsByExpiry as ghostdb_OptionsByExpiry, type OutageError as ghostdb_OutageError, type Placement as ghostdb_Placement, type PlainObject as ghostdb_PlainObject, type PutOptions as ghostdb_PutOptions, type ReadStats as ghostdb_ReadStats, type ShortText as ghostdb_ShortText, type Storable as ghostdb_Storable, type Store as ghostdb_Store, type StoreKeyOptions as ghostdb_StoreKeyOptions, type StoreOf as ghostdb_StoreOf, type StoreOptions as ghostdb_StoreOptions, type StoreResult as ghostdb_StoreResult, type StoreStats as ghostdb_StoreStats, type StoreWrite as ghostdb_StoreWrite, type StoreWriteMany as ghostdb_StoreWriteMany, type TestClusterOptions as ghostdb_TestClusterOptions, type TestClusterService as ghostdb_TestClusterService, type TimeoutError as ghostdb_TimeoutError, type TimeoutOptions as ghostdb_TimeoutOptions, type TlsOptions as ghostdb_TlsOptions, type ToJson as ghostdb_ToJson, type Topology as ghostdb_Topology, type Ttl as ghostdb_Ttl, type Written as ghostdb_Written, type WrittenOf as ghostdb_WrittenOf } from "effect-ghostdb/v4"
export { layer as ghostdbClient_layer, layerConfig as ghostdbClient_layerConfig, make as ghostdbClient_make, type ClientOptions as ghostdbClient_ClientOptions } from "effect-ghostdb/v4/Client"
export { attemptFailures as ghostdbClientMetrics_attemptFailures, attempts as ghostdbClientMetrics_attempts, cacheAsideHits as ghostdbClientMetrics_cacheAsideHits, cacheAsideMisses as ghostdbClientMetrics_cacheAsideMisses, cacheAsideNegativeHits as ghostdbClientMetrics_cacheAsideNegativeHits, cacheAsideShared as ghostdbClientMetrics_cacheAsideShared, cacheAsideStaleHits as ghostdbClientMetrics_cacheAsideStaleHits, droppedRemovals as ghostdbClientMetrics_droppedRemovals, failedOperations as ghostdbClientMetrics_failedOperations, failovers as ghostdbClientMetrics_failovers, nearCacheHits as ghostdbClientMetrics_nearCacheHits, nearCacheMisses as ghostdbClientMetrics_nearCacheMisses, networkIo as ghostdbClientMetrics_networkIo, nodes as ghostdbClientMetrics_nodes, operationDuration as ghostdbClientMetrics_operationDuration, operations as ghostdbClientMetrics_operations, outages as ghostdbClientMetrics_outages, pendingRemovals as ghostdbClientMetrics_pendingRemovals, store as ghostdbClientMetrics_store, storeFailedAudits as ghostdbClientMetrics_storeFailedAudits, storeGets as ghostdbClientMetrics_storeGets, storeMissReasons as ghostdbClientMetrics_storeMissReasons, storeNotStored as ghostdbClientMetrics_storeNotStored, type Operation as ghostdbClientMetrics_Operation, type StoreMetrics as ghostdbClientMetrics_StoreMetrics } from "effect-ghostdb/v4/ClientMetrics"
export { GhostDB as ghostdbGhostDB_GhostDB, add as ghostdbGhostDB_add, addMany as ghostdbGhostDB_addMany, auditAll as ghostdbGhostDB_auditAll, audited as ghostdbGhostDB_audited, awaitIdle as ghostdbGhostDB_awaitIdle, cacheEvents as ghostdbGhostDB_cacheEvents, cached as ghostdbGhostDB_cached, cachedFunction as ghostdbGhostDB_cachedFunction, delete as ghostdbGhostDB_delete, deleteMany as ghostdbGhostDB_deleteMany, dependsOn as ghostdbGhostDB_dependsOn, expireTags as ghostdbGhostDB_expireTags, failOpen as ghostdbGhostDB_failOpen, flush as ghostdbGhostDB_flush, forSchema as ghostdbGhostDB_forSchema, get as ghostdbGhostDB_get, getMany as ghostdbGhostDB_getMany, getSnitchMetrics as ghostdbGhostDB_getSnitchMetrics, getSomes as ghostdbGhostDB_getSomes, getWatchdogMetrics as ghostdbGhostDB_getWatchdogMetrics, invalidatingTags as ghostdbGhostDB_invalidatingTags, leader as ghostdbGhostDB_leader, memoize as ghostdbGhostDB_memoize, nodeSize as ghostdbGhostDB_nodeSize, ping as ghostdbGhostDB_ping, put as ghostdbGhostDB_put, putMany as ghostdbGhostDB_putMany, requireLive as ghostdbGhostDB_requireLive, ring as ghostdbGhostDB_ring, store as ghostdbGhostDB_store, storeStats as ghostdbGhostDB_storeStats, topology as ghostdbGhostDB_topology, type BoundStore as ghostdbGhostDB_BoundStore, type Memoized as ghostdbGhostDB_Memoized, type NamedStore as ghostdbGhostDB_NamedStore, type Store as ghostdbGhostDB_Store, withNamespace as ghostdbGhostDB_withNamespace, withoutNamespace as ghostdbGhostDB_withoutNamespace } from "effect-ghostdb/v4/GhostDB"
export { defaults as ghostdbGhostDBConfig_defaults, resolve as ghostdbGhostDBConfig_resolve, resolveOrDie as ghostdbGhostDBConfig_resolveOrDie, type GhostDBOptions as ghostdbGhostDBConfig_GhostDBOptions, type Settings as ghostdbGhostDBConfig_Settings, type TlsOptions as ghostdbGhostDBConfig_TlsOptions } from "effect-ghostdb/v4/GhostDBConfig"
export { FailureReason as ghostdbGhostDBError_FailureReason, KeyError as ghostdbGhostDBError_KeyError, NoMoreServers as ghostdbGhostDBError_NoMoreServers, NodeFailure as ghostdbGhostDBError_NodeFailure, NodesFileError as ghostdbGhostDBError_NodesFileError, type Fault as ghostdbGhostDBError_Fault } from "effect-ghostdb/v4/GhostDBError"
export { GhostDBLive as ghostdbGhostDBLive_GhostDBLive } from "effect-ghostdb/v4/GhostDBLive"
export { GhostDBMemory as ghostdbGhostDBMemory_GhostDBMemory, type MemoryOptions as ghostdbGhostDBMemory_MemoryOptions } from "effect-ghostdb/v4/GhostDBMemory"
export { GhostDBOff as ghostdbGhostDBOff_GhostDBOff } from "effect-ghostdb/v4/GhostDBOff"
export { GhostDBTest as ghostdbGhostDBTest_GhostDBTest, TestCluster as ghostdbGhostDBTest_TestCluster, type InjectOptions as ghostdbGhostDBTest_InjectOptions, type InjectedFault as ghostdbGhostDBTest_InjectedFault, type NodeFault as ghostdbGhostDBTest_NodeFault, type TestClusterOptions as ghostdbGhostDBTest_TestClusterOptions, type TestClusterService as ghostdbGhostDBTest_TestClusterService } from "effect-ghostdb/v4/GhostDBTest"
export { make as ghostdbCacheNode_make, type CacheEntry as ghostdbCacheNode_CacheEntry, type CacheNode as ghostdbCacheNode_CacheNode, type CacheNodeOptions as ghostdbCacheNode_CacheNodeOptions, type CommandCounts as ghostdbCacheNode_CommandCounts, type NodeCommand as ghostdbCacheNode_NodeCommand, type NodeReply as ghostdbCacheNode_NodeReply } from "effect-ghostdb/v4/CacheNode"
export { ServeError as ghostdbNodeServer_ServeError, cluster as ghostdbNodeServer_cluster, isLoopback as ghostdbNodeServer_isLoopback, make as ghostdbNodeServer_make, type NodeServer as ghostdbNodeServer_NodeServer, type NodeServerClusterOptions as ghostdbNodeServer_NodeServerClusterOptions, type NodeServerOptions as ghostdbNodeServer_NodeServerOptions, type NodeServerTls as ghostdbNodeServer_NodeServerTls } from "effect-ghostdb/v4/NodeServer"
export { make as ghostdbRaftGroup_make, type RaftGroup as ghostdbRaftGroup_RaftGroup, type RaftGroupOptions as ghostdbRaftGroup_RaftGroupOptions } from "effect-ghostdb/v4/RaftGroup"
export { isUrl as ghostdbNodesFile_isUrl, parse as ghostdbNodesFile_parse, parseAddress as ghostdbNodesFile_parseAddress, readFile as ghostdbNodesFile_readFile, redact as ghostdbNodesFile_redact, type Endpoint as ghostdbNodesFile_Endpoint, type NodeList as ghostdbNodesFile_NodeList, type Parsed as ghostdbNodesFile_Parsed, type RemovalOptions as ghostdbNodesFile_RemovalOptions, type Warning as ghostdbNodesFile_Warning, type WatchFileOptions as ghostdbNodesFile_WatchFileOptions, type WatchUrlOptions as ghostdbNodesFile_WatchUrlOptions, type Watched as ghostdbNodesFile_Watched, validate as ghostdbNodesFile_validate, watchFile as ghostdbNodesFile_watchFile, watchUrl as ghostdbNodesFile_watchUrl } from "effect-ghostdb/v4/NodesFile"
export { Rates as ghostdbMonitor_Rates, make as ghostdbMonitor_make, placement as ghostdbMonitor_placement, quantile as ghostdbMonitor_quantile, roundTripSummary as ghostdbMonitor_roundTripSummary, totals as ghostdbMonitor_totals, type Monitor as ghostdbMonitor_Monitor, type MonitorEvent as ghostdbMonitor_MonitorEvent, type MonitorOptions as ghostdbMonitor_MonitorOptions, type MonitorState as ghostdbMonitor_MonitorState, type NodeView as ghostdbMonitor_NodeView, type RoundTrip as ghostdbMonitor_RoundTrip, type Totals as ghostdbMonitor_Totals } from "effect-ghostdb/v4/Monitor"
export { make as ghostdbProbe_make, type Pong as ghostdbProbe_Pong, type Probe as ghostdbProbe_Probe, type ProbeOptions as ghostdbProbe_ProbeOptions } from "effect-ghostdb/v4/Probe"
export { TypeId as ghostdbRing_TypeId, add as ghostdbRing_add, lookup as ghostdbRing_lookup, make as ghostdbRing_make, nodes as ghostdbRing_nodes, owner as ghostdbRing_owner, owners as ghostdbRing_owners, remove as ghostdbRing_remove, shares as ghostdbRing_shares, type Ring as ghostdbRing_Ring } from "effect-ghostdb/v4/Ring"
export { compare as ghostdbRingPlan_compare, death as ghostdbRingPlan_death, deaths as ghostdbRingPlan_deaths, evenness as ghostdbRingPlan_evenness, imbalance as ghostdbRingPlan_imbalance, type Change as ghostdbRingPlan_Change, type Death as ghostdbRingPlan_Death, type Evenness as ghostdbRingPlan_Evenness, type Move as ghostdbRingPlan_Move, type ShareChange as ghostdbRingPlan_ShareChange } from "effect-ghostdb/v4/RingPlan"
export { around as ghostdbTransactions_around, drizzle as ghostdbTransactions_drizzle, fromCallback as ghostdbTransactions_fromCallback, kysely as ghostdbTransactions_kysely, outside as ghostdbTransactions_outside, prisma as ghostdbTransactions_prisma, track as ghostdbTransactions_track, type KyselyBuilder as ghostdbTransactions_KyselyBuilder, type TrackOptions as ghostdbTransactions_TrackOptions, type Transactional as ghostdbTransactions_Transactional, type WithTransaction as ghostdbTransactions_WithTransaction } from "effect-ghostdb/v4/Transactions"
export { Transport as ghostdbTransport_Transport, textOf as ghostdbTransport_textOf, type Body as ghostdbTransport_Body, type Caller as ghostdbTransport_Caller, type Connections as ghostdbTransport_Connections, type EarlierRequest as ghostdbTransport_EarlierRequest, type Exchange as ghostdbTransport_Exchange, type Exchanges as ghostdbTransport_Exchanges, type JsonText as ghostdbTransport_JsonText, type Reply as ghostdbTransport_Reply, type TransportSettings as ghostdbTransport_TransportSettings, withheld as ghostdbTransport_withheld } from "effect-ghostdb/v4/Transport"
export { connect as ghostdbSocketTransport_connect, layer as ghostdbSocketTransport_layer } from "effect-ghostdb/v4/SocketTransport"
export { layer as ghostdbFetchTransport_layer, layerWith as ghostdbFetchTransport_layerWith, type FetchTransportOptions as ghostdbFetchTransport_FetchTransportOptions } from "effect-ghostdb/v4/FetchTransport"
export { layer as ghostdbHttpClientTransport_layer, layerWith as ghostdbHttpClientTransport_layerWith, type HttpClientTransportOptions as ghostdbHttpClientTransport_HttpClientTransportOptions } from "effect-ghostdb/v4/HttpClientTransport"
export { layer as ghostdbKeyValueStore_layer, make as ghostdbKeyValueStore_make, type KeyValueStoreOptions as ghostdbKeyValueStore_KeyValueStoreOptions } from "effect-ghostdb/v4/KeyValueStore"
export { layer as ghostdbPersistence_layer, layerBackingGhostDB as ghostdbPersistence_layerBackingGhostDB, layerGhostDB as ghostdbPersistence_layerGhostDB, layerResult as ghostdbPersistence_layerResult, make as ghostdbPersistence_make, type PersistenceOptions as ghostdbPersistence_PersistenceOptions } from "effect-ghostdb/v4/Persistence"
export { layer as ghostdbRateLimiter_layer, layerStore as ghostdbRateLimiter_layerStore, type RateLimiterOptions as ghostdbRateLimiter_RateLimiterOptions } from "effect-ghostdb/v4/RateLimiter"
export { cached as ghostdbResolver_cached, forCallers as ghostdbResolver_forCallers, type CachedOptions as ghostdbResolver_CachedOptions } from "effect-ghostdb/v4/Resolver"
export { DriverError as ghostdbOutbox_DriverError, NotApplied as ghostdbOutbox_NotApplied, NotMigrated as ghostdbOutbox_NotMigrated, awaitApplied as ghostdbOutbox_awaitApplied, driver as ghostdbOutbox_driver, layer as ghostdbOutbox_layer, migration as ghostdbOutbox_migration, query as ghostdbOutbox_query, reads as ghostdbOutbox_reads, removal as ghostdbOutbox_removal, rule as ghostdbOutbox_rule, table as ghostdbOutbox_table, type Columns as ghostdbOutbox_Columns, type Driver as ghostdbOutbox_Driver, type DriverOptions as ghostdbOutbox_DriverOptions, type Entries as ghostdbOutbox_Entries, type Key as ghostdbOutbox_Key, type Kind as ghostdbOutbox_Kind, type LayerOptions as ghostdbOutbox_LayerOptions, type OutboxOptions as ghostdbOutbox_OutboxOptions, type Query as ghostdbOutbox_Query, type QueryArguments as ghostdbOutbox_QueryArguments, type QueryOptions as ghostdbOutbox_QueryOptions, type Row as ghostdbOutbox_Row, type Rows as ghostdbOutbox_Rows, type Rule as ghostdbOutbox_Rule, type RuleOptions as ghostdbOutbox_RuleOptions, type Table as ghostdbOutbox_Table, type TableColumns as ghostdbOutbox_TableColumns, type TableOptions as ghostdbOutbox_TableOptions, type Target as ghostdbOutbox_Target, type Values as ghostdbOutbox_Values, type Where as ghostdbOutbox_Where } from "effect-ghostdb/v4/Outbox"
export { make as ghostdbGateway_make, type Gateway as ghostdbGateway_Gateway, type GatewayOptions as ghostdbGateway_GatewayOptions } from "effect-ghostdb/v4/Gateway"
export { belongsToCluster as ghostdbRedis_belongsToCluster, invalidations as ghostdbRedis_invalidations, layer as ghostdbRedis_layer, layerConfig as ghostdbRedis_layerConfig, make as ghostdbRedis_make, problemOf as ghostdbRedis_problemOf, type RedisOptions as ghostdbRedis_RedisOptions, type Renewed as ghostdbRedis_Renewed } from "effect-ghostdb/v4/Redis"
export { inProcess as ghostdbInvalidations_inProcess, throughNodes as ghostdbInvalidations_throughNodes, type Invalidation as ghostdbInvalidations_Invalidation, type Invalidations as ghostdbInvalidations_Invalidations } from "effect-ghostdb/v4/Invalidations"
export { NearCache as ghostdbNearCache_NearCache, type ConsistentNearCacheOptions as ghostdbNearCache_ConsistentNearCacheOptions, type NearCacheLayerOptions as ghostdbNearCache_NearCacheLayerOptions, type NearCacheOptions as ghostdbNearCache_NearCacheOptions, type NearCacheService as ghostdbNearCache_NearCacheService, type NearCacheStats as ghostdbNearCache_NearCacheStats } from "effect-ghostdb/v4/NearCache"

export interface Released {
  "Resolver.cached": Gives<{ <Req extends Request.Any, E extends Schema.SchemaError, R, X extends ghostdb.Expiry, G = never, K = string>(options: ghostdb.Resolver.CachedOptions<Req, E, R, X, G, K>): (self: RequestResolver.RequestResolver<Req>) => Effect.Effect<RequestResolver.RequestResolver<Req>, never, ghostdb.GhostDB | R>; <Req extends Request.Any, E extends Schema.SchemaError, R, X extends ghostdb.Expiry, G = never, K = string>(self: RequestResolver.RequestResolver<Req>, options: ghostdb.Resolver.CachedOptions<Req, E, R, X, G, K>): Effect.Effect<RequestResolver.RequestResolver<Req>, never, ghostdb.GhostDB | R>; }, typeof ghostdb.Resolver.cached>
  "Resolver.forCallers": Calls<<Req extends Request.Any>(self: RequestResolver.RequestResolver<Req>) => RequestResolver.RequestResolver<Req>, typeof ghostdb.Resolver.forCallers, 1>
  "Stats.layer": Calls<(options?: ghostdb.Stats.StatsOptions) => Layer.Layer<never, never, ghostdb.GhostDB>, typeof ghostdb.Stats.layer, 0 | 1>
  "LoadTimeout, made by new": Takes<ConstructorParameters<typeof ghostdb.LoadTimeout>[0], Schema.Struct.MakeIn<{ readonly key: Schema.String; readonly waited: Schema.Number; }>>
  "LoadTimeout._tag": Gives<"LoadTimeout", ghostdb.LoadTimeout["_tag"]>
  "LoadTimeout.key": Gives<Schema.Struct.Type<{ readonly key: Schema.String; }>, Pick<ghostdb.LoadTimeout, "key">>
  "LoadTimeout.waited": Gives<Schema.Struct.Type<{ readonly waited: Schema.Number; }>, Pick<ghostdb.LoadTimeout, "waited">>
  "Client.make": Calls<(options: ghostdb.ClientOptions) => Effect.Effect<ghostdb.GhostDBService, ghostdb.NodesFileError, ghostdb.Transport.Transport | Scope.Scope>, typeof ghostdb.Client.make, 1>
  "Client.layer": Calls<(options: ghostdb.ClientOptions) => Layer.Layer<ghostdb.GhostDB, ghostdb.NodesFileError, ghostdb.Transport.Transport>, typeof ghostdb.Client.layer, 1>
  "Client.layerConfig": Calls<(options: Config.Wrap<ghostdb.ClientOptions>) => Layer.Layer<ghostdb.GhostDB, Config.ConfigError | ghostdb.NodesFileError, ghostdb.Transport.Transport>, typeof ghostdb.Client.layerConfig, 1>
  "NodesFile.parseAddress": Calls<(address: string, defaultPort: number) => ghostdb.NodesFile.Endpoint, typeof ghostdb.NodesFile.parseAddress, 2>
  "NodesFile.parse": Calls<(file: string, content: string) => Result.Result<ghostdb.NodesFile.Parsed, ghostdb.NodesFileError>, typeof ghostdb.NodesFile.parse, 2>
  "NodesFile.validate": Calls<(addresses: Iterable<string>, name?: string) => Result.Result<ghostdb.NodesFile.Parsed, ghostdb.NodesFileError>, typeof ghostdb.NodesFile.validate, 1 | 2>
  "NodesFile.isUrl": Calls<(source: string) => boolean, typeof ghostdb.NodesFile.isUrl, 1>
  "NodesFile.redact": Calls<(source: string) => string, typeof ghostdb.NodesFile.redact, 1>
  "NodesFile.readFile": Calls<(file: string) => Effect.Effect<ghostdb.NodesFile.Parsed, ghostdb.NodesFileError, FileSystem.FileSystem>, typeof ghostdb.NodesFile.readFile, 1>
  "NodesFile.watchFile": Calls<(file: string, options?: ghostdb.NodesFile.WatchFileOptions) => Effect.Effect<ghostdb.NodesFile.Watched, ghostdb.NodesFileError, FileSystem.FileSystem | Path.Path>, typeof ghostdb.NodesFile.watchFile, 1 | 2>
  "NodesFile.watchUrl": Calls<(url: string, options?: ghostdb.NodesFile.WatchUrlOptions) => Effect.Effect<ghostdb.NodesFile.Watched, ghostdb.NodesFileError, HttpClient.HttpClient>, typeof ghostdb.NodesFile.watchUrl, 1 | 2>
  "Monitor.placement": Calls<(_0: ghostdb.Monitor.MonitorState) => ghostdb.Placement, typeof ghostdb.Monitor.placement, 1>
  "Monitor.quantile": Calls<(values: ReadonlyArray<number>, q: number) => number, typeof ghostdb.Monitor.quantile, 2>
  "Monitor.roundTripSummary": Calls<(_0: ghostdb.Monitor.NodeView) => { readonly min: number; readonly median: number; readonly p99: number; }, typeof ghostdb.Monitor.roundTripSummary, 1>
  "Monitor.totals": Calls<(self: ghostdb.Monitor.MonitorState, now: number) => ghostdb.Monitor.Totals, typeof ghostdb.Monitor.totals, 2>
  "Monitor.Rates.between": Calls<(before: ghostdb.Monitor.Rates.Row, after: ghostdb.Monitor.Rates.Row) => number, typeof ghostdb.Monitor.Rates.between, 2>
  "Monitor.Rates.rates": Calls<<R extends ghostdb.Monitor.Rates.Row>(all: ReadonlyArray<R>, counter: (row: R) => number) => ReadonlyArray<number>, typeof ghostdb.Monitor.Rates.rates, 2>
  "Monitor.Rates.requests": Calls<(row: ghostdb.WatchdogMetrics) => number, typeof ghostdb.Monitor.Rates.requests, 1>
  "Monitor.Rates.hitRate": Calls<(rows: ReadonlyArray<ghostdb.WatchdogMetrics>) => number, typeof ghostdb.Monitor.Rates.hitRate, 1>
  "Monitor.Rates.period": Calls<(rows: ReadonlyArray<ghostdb.Monitor.Rates.Row>) => number, typeof ghostdb.Monitor.Rates.period, 1>
  "Monitor.Rates.age": Calls<(rows: ReadonlyArray<ghostdb.Monitor.Rates.Row>, now: number) => number, typeof ghostdb.Monitor.Rates.age, 2>
  "Monitor.make": Calls<(args_0: ghostdb.Monitor.MonitorOptions) => Effect.Effect<ghostdb.Monitor.Monitor, never, Scope.Scope | ghostdb.Transport.Transport>, typeof ghostdb.Monitor.make, 1>
  "Probe.make": Calls<(args_0?: ghostdb.Probe.ProbeOptions | undefined) => Effect.Effect<ghostdb.Probe.Probe, never, Scope.Scope | ghostdb.Transport.Transport>, typeof ghostdb.Probe.make, 0 | 1>
  "RingPlan.compare": Calls<(before: ghostdb.Ring.Ring, after: ghostdb.Ring.Ring) => ghostdb.RingPlan.Change, typeof ghostdb.RingPlan.compare, 2>
  "RingPlan.imbalance": Calls<(ring: ghostdb.Ring.Ring) => number, typeof ghostdb.RingPlan.imbalance, 1>
  "RingPlan.deaths": Calls<(ring: ghostdb.Ring.Ring) => ReadonlyArray<ghostdb.RingPlan.Death>, typeof ghostdb.RingPlan.deaths, 1>
  "RingPlan.death": Calls<(ring: ghostdb.Ring.Ring, node: string) => ghostdb.RingPlan.Death, typeof ghostdb.RingPlan.death, 2>
  "RingPlan.evenness": Calls<(nodes: ReadonlyArray<string>, replicas: ReadonlyArray<number>) => ReadonlyArray<ghostdb.RingPlan.Evenness>, typeof ghostdb.RingPlan.evenness, 2>
  "FetchTransport.layerWith": Calls<(options: ghostdb.FetchTransport.FetchTransportOptions) => Layer.Layer<ghostdb.Transport.Transport>, typeof ghostdb.FetchTransport.layerWith, 1>
  "FetchTransport.layer": Gives<Layer.Layer<ghostdb.Transport.Transport>, typeof ghostdb.FetchTransport.layer>
  "HttpClientTransport.layerWith": Calls<(_0: ghostdb.HttpClientTransport.HttpClientTransportOptions) => Layer.Layer<ghostdb.Transport.Transport, never, HttpClient.HttpClient>, typeof ghostdb.HttpClientTransport.layerWith, 1>
  "HttpClientTransport.layer": Gives<Layer.Layer<ghostdb.Transport.Transport, never, HttpClient.HttpClient>, typeof ghostdb.HttpClientTransport.layer>
  "SocketTransport.connect": Calls<(settings: ghostdb.Transport.TransportSettings, onDisconnect?: ((node: string, isIdle?: boolean) => void) | undefined) => Effect.Effect<ghostdb.Transport.Connections, never, import("effect/Scope").Scope>, typeof ghostdb.SocketTransport.connect, 1 | 2>
  "SocketTransport.layer": Gives<Layer.Layer<ghostdb.Transport.Transport>, typeof ghostdb.SocketTransport.layer>
  "Transport.textOf": Calls<(body: ghostdb.Transport.Body) => ghostdb.Transport.JsonText | undefined, typeof ghostdb.Transport.textOf, 1>
  "Transport.withheld": Gives<ghostdb.Transport.Reply, typeof ghostdb.Transport.withheld>
  "Transport.Transport": Gives<Context.ServiceClass<ghostdb.Transport.Transport, "effect-ghostdb/Transport", { readonly connect: (settings: ghostdb.Transport.TransportSettings, onDisconnect?: (node: string, isIdle?: boolean) => void) => Effect.Effect<ghostdb.Transport.Connections, never, Scope.Scope>; }>, typeof ghostdb.Transport.Transport>
  "Dialect": Takes<ghostdb.Dialect, (readonly ["v1", "v2", "raft"])[number]>
  "GhostDBConfig.defaults": Gives<ghostdb.GhostDBConfig.Settings, typeof ghostdb.GhostDBConfig.defaults>
  "GhostDBConfig.resolve": Calls<(options: ghostdb.GhostDBOptions) => Result.Result<ghostdb.GhostDBConfig.Settings, string>, typeof ghostdb.GhostDBConfig.resolve, 1>
  "GhostDBConfig.resolveOrDie": Calls<(options: ghostdb.GhostDBOptions) => Effect.Effect<ghostdb.GhostDBConfig.Settings>, typeof ghostdb.GhostDBConfig.resolveOrDie, 1>
  "FailureReason": Takes<ghostdb.FailureReason, (readonly ["Refused", "Unreachable", "UnknownHost", "ConnectTimeout", "Reset", "AttemptTimeout", "BadReply", "NotLeader", "Deadline", "ReplyTooLarge", "QueueTimeout", "Overloaded"])[number]>
  "KeyError, made by new": Takes<ConstructorParameters<typeof ghostdb.KeyError>[0], Schema.Struct.MakeIn<{ readonly key: Schema.Unknown; readonly reason: Schema.Literals<readonly ["NotAString", "NotWellFormed", "Empty"]>; }>>
  "KeyError._tag": Gives<"KeyError", ghostdb.KeyError["_tag"]>
  "KeyError.key": Gives<Schema.Struct.Type<{ readonly key: Schema.Unknown; }>, Pick<ghostdb.KeyError, "key">>
  "KeyError.reason": Takes<Pick<ghostdb.KeyError, "reason">, Schema.Struct.Type<{ readonly reason: Schema.Literals<readonly ["NotAString", "NotWellFormed", "Empty"]>; }>>
  "NodeFailure": Gives<Schema.Struct<{ readonly node: Schema.String; readonly reason: typeof ghostdb.FailureReason; readonly detail: Schema.String; readonly status: Schema.optionalKey<Schema.Number>; }>, typeof ghostdb.NodeFailure>
  "NodesFileError, made by new": Takes<ConstructorParameters<typeof ghostdb.NodesFileError>[0], Schema.Struct.MakeIn<{ readonly file: Schema.String; readonly line: Schema.optionalKey<Schema.Number>; readonly text: Schema.optionalKey<Schema.String>; readonly reason: Schema.String; }>>
  "NodesFileError._tag": Gives<"NodesFileError", ghostdb.NodesFileError["_tag"]>
  "NodesFileError.file": Gives<Schema.Struct.Type<{ readonly file: Schema.String; }>, Pick<ghostdb.NodesFileError, "file">>
  "NodesFileError.line": Gives<Schema.Struct.Type<{ readonly line: Schema.optionalKey<Schema.Number>; }>, Pick<ghostdb.NodesFileError, "line">>
  "NodesFileError.text": Gives<Schema.Struct.Type<{ readonly text: Schema.optionalKey<Schema.String>; }>, Pick<ghostdb.NodesFileError, "text">>
  "NodesFileError.reason": Gives<Schema.Struct.Type<{ readonly reason: Schema.String; }>, Pick<ghostdb.NodesFileError, "reason">>
  "NoMoreServers, made by new": Takes<ConstructorParameters<typeof ghostdb.NoMoreServers>[0], Schema.Struct.MakeIn<{ readonly failures: Schema.$Array<Schema.Struct<{ readonly node: Schema.String; readonly reason: typeof ghostdb.FailureReason; readonly detail: Schema.String; readonly status: Schema.optionalKey<Schema.Number>; }>>; }>>
  "NoMoreServers._tag": Gives<"NoMoreServers", ghostdb.NoMoreServers["_tag"]>
  "NoMoreServers.failures": Gives<Schema.Struct.Type<{ readonly failures: Schema.$Array<Schema.Struct<{ readonly node: Schema.String; readonly reason: typeof ghostdb.FailureReason; readonly detail: Schema.String; readonly status: Schema.optionalKey<Schema.Number>; }>>; }>, Pick<ghostdb.NoMoreServers, "failures">>
  "SnitchMetrics": Gives<Schema.Class<ghostdb.SnitchMetrics, Schema.Struct<{ readonly Timestamp: Schema.withConstructorDefault<Schema.decodeTo<Schema.String, Schema.optional<Schema.NullOr<Schema.String>>, never, never>>; readonly Alloc: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly TotalAlloc: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly Sys: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly Lookups: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly Mallocs: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly Frees: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly LiveObjects: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly HeapAlloc: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly HeapSys: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly HeapIdle: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly HeapInuse: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly HeapReleased: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly StackInuse: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly StackSys: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly GCSys: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly NextGC: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly LastGC: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly PauseTotalNs: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly NumGC: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly NumGoroutine: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; }>, {}>, typeof ghostdb.SnitchMetrics>
  "WatchdogMetrics": Gives<Schema.Class<ghostdb.WatchdogMetrics, Schema.Struct<{ readonly Timestamp: Schema.withConstructorDefault<Schema.decodeTo<Schema.String, Schema.optional<Schema.NullOr<Schema.String>>, never, never>>; readonly TotalRequests: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly GetRequests: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly PutRequests: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly AddRequests: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly DeleteRequests: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly FlushRequests: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly CacheMiss: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly Stored: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly NotStored: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly Removed: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly NotFound: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly Flushed: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; readonly ErrFlush: Schema.withConstructorDefault<Schema.decodeTo<Schema.Number, Schema.optional<Schema.NullOr<Schema.Number>>, never, never>>; }>, {}>, typeof ghostdb.WatchdogMetrics>
  "Ring.make": Calls<(nodes: Iterable<string>, options?: { readonly replicas?: number | undefined; }) => ghostdb.Ring.Ring, typeof ghostdb.Ring.make, 1 | 2>
  "Ring.add": Gives<{ (node: string): (self: ghostdb.Ring.Ring) => ghostdb.Ring.Ring; (self: ghostdb.Ring.Ring, node: string): ghostdb.Ring.Ring; }, typeof ghostdb.Ring.add>
  "Ring.remove": Gives<{ (node: string): (self: ghostdb.Ring.Ring) => ghostdb.Ring.Ring; (self: ghostdb.Ring.Ring, node: string): ghostdb.Ring.Ring; }, typeof ghostdb.Ring.remove>
  "Ring.nodes": Calls<(self: ghostdb.Ring.Ring) => ReadonlyArray<string>, typeof ghostdb.Ring.nodes, 1>
  "Ring.owner": Calls<(self: ghostdb.Ring.Ring, key: string) => string | undefined, typeof ghostdb.Ring.owner, 2>
  "Ring.lookup": Gives<{ (key: string): (self: ghostdb.Ring.Ring) => Option.Option<string>; (self: ghostdb.Ring.Ring, key: string): Option.Option<string>; }, typeof ghostdb.Ring.lookup>
  "Ring.owners": Gives<{ (key: string): (self: ghostdb.Ring.Ring) => ReadonlyArray<string>; (self: ghostdb.Ring.Ring, key: string): ReadonlyArray<string>; }, typeof ghostdb.Ring.owners>
  "Ring.shares": Calls<(self: ghostdb.Ring.Ring) => ReadonlyMap<string, number>, typeof ghostdb.Ring.shares, 1>
  "ClientMetrics.operationDuration": Calls<(operation: ghostdb.ClientMetrics.Operation | `BATCH ${ghostdb.ClientMetrics.Operation}`, errorType?: string) => Metric.Histogram<number>, typeof ghostdb.ClientMetrics.operationDuration, 1 | 2>
  "ClientMetrics.operations": Calls<(operation: ghostdb.ClientMetrics.Operation, outcome: string) => Metric.Counter<number>, typeof ghostdb.ClientMetrics.operations, 2>
  "ClientMetrics.failedOperations": Calls<(operation: ghostdb.ClientMetrics.Operation, errorType: string) => Metric.Counter<number>, typeof ghostdb.ClientMetrics.failedOperations, 2>
  "ClientMetrics.attempts": Calls<(node: string) => Metric.Counter<number>, typeof ghostdb.ClientMetrics.attempts, 1>
  "ClientMetrics.attemptFailures": Calls<(node: string, reason: string) => Metric.Counter<number>, typeof ghostdb.ClientMetrics.attemptFailures, 2>
  "ClientMetrics.failovers": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.failovers>
  "ClientMetrics.nodes": Calls<(state: "live" | "dead") => Metric.Counter<number>, typeof ghostdb.ClientMetrics.nodes, 1>
  "ClientMetrics.networkIo": Calls<(direction: "transmit" | "receive") => Metric.Counter<number>, typeof ghostdb.ClientMetrics.networkIo, 1>
  "ClientMetrics.cacheAsideHits": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.cacheAsideHits>
  "ClientMetrics.cacheAsideStaleHits": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.cacheAsideStaleHits>
  "ClientMetrics.cacheAsideNegativeHits": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.cacheAsideNegativeHits>
  "ClientMetrics.cacheAsideMisses": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.cacheAsideMisses>
  "ClientMetrics.cacheAsideShared": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.cacheAsideShared>
  "ClientMetrics.store": Calls<(name: string) => ghostdb.ClientMetrics.StoreMetrics, typeof ghostdb.ClientMetrics.store, 1>
  "ClientMetrics.storeGets": Calls<(store: string, outcome: "hit" | "miss") => Metric.Counter<number>, typeof ghostdb.ClientMetrics.storeGets, 2>
  "ClientMetrics.storeMissReasons": Calls<(store: string, reason: string) => Metric.Counter<number>, typeof ghostdb.ClientMetrics.storeMissReasons, 2>
  "ClientMetrics.storeNotStored": Calls<(store: string, reason: string) => Metric.Counter<number>, typeof ghostdb.ClientMetrics.storeNotStored, 2>
  "ClientMetrics.storeFailedAudits": Calls<(store: string) => Metric.Counter<number>, typeof ghostdb.ClientMetrics.storeFailedAudits, 1>
  "ClientMetrics.outages": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.outages>
  "ClientMetrics.pendingRemovals": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.pendingRemovals>
  "ClientMetrics.droppedRemovals": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.droppedRemovals>
  "ClientMetrics.nearCacheHits": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.nearCacheHits>
  "ClientMetrics.nearCacheMisses": Gives<Metric.Counter<number>, typeof ghostdb.ClientMetrics.nearCacheMisses>
  "Gateway.make": Calls<(options?: ghostdb.Gateway.GatewayOptions) => Effect.Effect<ghostdb.Gateway.Gateway, ghostdb.NodeServer.ServeError, ghostdb.GhostDB | Scope.Scope>, typeof ghostdb.Gateway.make, 0 | 1>
  "GhostDB": Gives<Context.ServiceClass<ghostdb.GhostDB, "effect-ghostdb/GhostDB", ghostdb.GhostDBService>, typeof ghostdb.GhostDB>
  "GhostDB.get": Calls<(key: string) => Effect.Effect<Option.Option<ghostdb.Json>, ghostdb.NoMoreServers | ghostdb.KeyError, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["get"], 1>
  "GhostDB.put": Calls<<A>(key: string, value: ghostdb.Storable<A>, ttl?: ghostdb.Ttl | ghostdb.ShortText) => Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["put"], 2 | 3>
  "GhostDB.add": Calls<<A>(key: string, value: ghostdb.Storable<A>, ttl?: ghostdb.Ttl | ghostdb.ShortText) => Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["add"], 2 | 3>
  "GhostDB.delete": Calls<(key: string) => Effect.Effect<ghostdb.DeleteResult, ghostdb.NoMoreServers | ghostdb.KeyError, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["delete"], 1>
  "GhostDB.flush": Gives<Effect.Effect<ghostdb.FlushResult, ghostdb.NoMoreServers, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["flush"]>
  "GhostDB.ping": Gives<Effect.Effect<ReadonlyArray<string>, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["ping"]>
  "GhostDB.nodeSize": Calls<(node: string) => Effect.Effect<Option.Option<number>, ghostdb.NoMoreServers, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["nodeSize"], 1>
  "GhostDB.leader": Gives<Effect.Effect<Option.Option<string>, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["leader"]>
  "GhostDB.getSnitchMetrics": Gives<Effect.Effect<ghostdb.Metrics<ghostdb.SnitchMetrics>, ghostdb.NoMoreServers, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["getSnitchMetrics"]>
  "GhostDB.getWatchdogMetrics": Gives<Effect.Effect<ghostdb.Metrics<ghostdb.WatchdogMetrics>, ghostdb.NoMoreServers, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["getWatchdogMetrics"]>
  "GhostDB.topology": Gives<Stream.Stream<ghostdb.Topology, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["topology"]>
  "GhostDB.ring": Gives<Effect.Effect<ghostdb.Ring.Ring, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["ring"]>
  "GhostDB.store": Calls<<A, I, R, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown, K = string, KI = never>(name: string, schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S, options: ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>) => [D, O] extends ["miss" | undefined, "run" | undefined] ? ghostdb.NamedStore<A, Types.NoInfer<K>, F | ghostdb.TimeoutError<H>, R | FR, ghostdb.WrittenOf<A, S>> : ghostdb.Store<A, ghostdb.CallDecodeError<never, D>, R | FR, "exact", F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, ghostdb.WrittenOf<A, S>, Types.NoInfer<K>, never, ghostdb.OutageError<O>>, (typeof ghostdb.GhostDB)["store"], 3>
  "GhostDB.memoize, overload 1": Calls<<P extends ReadonlyArray<unknown>, PI, A, I, R, V extends A, E2, R2, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown, K = P, Fn = unknown, AtCall = object>(name: string, f: (unknown extends AtCall ? Fn : unknown) & ((...args: Types.NoInfer<(Array<K> extends Array<P> ? P : unknown extends K ? P : readonly [K])>) => Effect.Effect<V, E2, R2>) & ghostdb.Instance<A, V, ghostdb.WrittenOf<A, S>>, options: Omit<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, Types.NoInfer<(Array<K> extends Array<P> ? P : unknown extends K ? P : K)>>, "key" | "clearable"> & { readonly args: Schema.ConstraintCodec<K, PI> & NoInfer<Schema.Codec<K, PI>> & (unknown extends AtCall ? ({ readonly Type: P; }) : unknown) & ghostdb.JsonEncoded<PI>; readonly schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S; }) => ghostdb.Memoized<(Array<K> extends Array<P> ? P : unknown extends K ? P : readonly [K]), A, E2, R | FR | R2, ghostdb.CallDecodeError<never, D> | F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>>, (typeof ghostdb.GhostDB)["memoize"], 3>
  "GhostDB.memoize": Calls<<P extends ReadonlyArray<unknown>, PI, A, I, R, V extends A, E2, R2, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown, K = P, Fn = unknown, AtCall = object>(name: string, f: (unknown extends AtCall ? Fn : unknown) & ((...args: Types.NoInfer<(Array<K> extends Array<P> ? P : unknown extends K ? P : readonly [K])>) => Effect.Effect<V, E2, R2>) & ghostdb.Instance<A, V, ghostdb.WrittenOf<A, S>>, options: (unknown extends AtCall ? never : unknown extends Fn & R2 ? any : never) | (Omit<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, Types.NoInfer<(Array<K> extends Array<P> ? P : unknown extends K ? P : K)>>, "key" | "clearable"> & { readonly args: Schema.ConstraintCodec<K, PI> & NoInfer<Schema.Codec<K, PI>> & (unknown extends AtCall ? ({ readonly Type: P; }) : unknown) & ghostdb.JsonEncoded<PI>; readonly schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S; })) => ghostdb.Memoized<(Array<K> extends Array<P> ? P : unknown extends K ? P : readonly [K]), A, E2, R | FR | R2, ghostdb.CallDecodeError<never, D> | F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>>, (typeof ghostdb.GhostDB)["memoize"], 3>
  "GhostDB.withNamespace": Gives<{ (name: string | number | bigint): <A, E, R>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>; <A, E, R>(self: Effect.Effect<A, E, R>, name: string | number | bigint): Effect.Effect<A, E, R>; }, (typeof ghostdb.GhostDB)["withNamespace"]>
  "GhostDB.withoutNamespace": Calls<<A, E, R>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>, (typeof ghostdb.GhostDB)["withoutNamespace"], 1>
  "GhostDB.forSchema": Calls<<A, I, R, D extends ghostdb.OnDecodeError | undefined = "fail", X extends ghostdb.Expiry = "server", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown, K = string, KI = never>(schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S, options?: ghostdb.StoreOptions<A, D, X, O, H, F, FI, FR, K, KI>) => ghostdb.Store<A, ghostdb.DecodeError<D>, R | FR, X, F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, ghostdb.WrittenOf<A, S>, Types.NoInfer<K>, ghostdb.KeyErrorOf<KI>>, (typeof ghostdb.GhostDB)["forSchema"], 1 | 2>
  "GhostDB.cached": Calls<<A, I, R, D extends ghostdb.OnDecodeError | undefined = "fail", X extends ghostdb.Expiry = "server", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown>(key: string, options: ghostdb.CachedOptions<A, I, R, D, X, O, H, F, FI, FR, S>) => <E2, R2, V extends A>(self: Effect.Effect<V, E2, R2> & ghostdb.Instance<A, V, ghostdb.WrittenOf<A, S>>) => Effect.Effect<A, E2 | ghostdb.KeyError | ghostdb.DecodeError<D> | F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, ghostdb.GhostDB | R | FR | R2>, (typeof ghostdb.GhostDB)["cached"], 2>
  "GhostDB.cachedFunction": Calls<<P extends ReadonlyArray<unknown>, PI, A, I, R, V extends A, E2, R2, D extends ghostdb.OnDecodeError | undefined = "fail", X extends ghostdb.Expiry = "server", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown>(f: ((...args: Types.NoInfer<P>) => Effect.Effect<V, E2, R2>) & ghostdb.Instance<A, V, ghostdb.WrittenOf<A, S>>, options: ghostdb.FunctionOptions<P, PI> & ghostdb.CachedOptions<A, I, R, D, X, O, H, F, FI, FR, S, Types.NoInfer<P>>) => ghostdb.CachedFunction<ghostdb.GhostDB, P, A, E2, R | FR | R2, ghostdb.DecodeError<D> | F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>>, (typeof ghostdb.GhostDB)["cachedFunction"], 2>
  "GhostDB.storeStats": Gives<Effect.Effect<ReadonlyArray<ghostdb.StoreStats & ghostdb.AuditStats & ghostdb.ReadStats>, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["storeStats"]>
  "GhostDB.expireTags, overload 1": Calls<(tags: Iterable<string>, options: ghostdb.ExpireOptions | undefined) => Effect.Effect<void, ghostdb.NoMoreServers | ghostdb.KeyError, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["expireTags"], 2>
  "GhostDB.expireTags": Calls<(tags: Iterable<string>) => Effect.Effect<void, ghostdb.NoMoreServers | ghostdb.KeyError, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["expireTags"], 1>
  "GhostDB.invalidatingTags": Gives<{ (tags: Iterable<string>): ghostdb.Invalidating<ghostdb.GhostDB>; readonly bound: Effect.Effect<(tags: Iterable<string>) => ghostdb.Invalidating, never, ghostdb.GhostDB>; }, (typeof ghostdb.GhostDB)["invalidatingTags"]>
  "GhostDB.dependsOn": Calls<(tags: Iterable<string>) => Effect.Effect<void>, (typeof ghostdb.GhostDB)["dependsOn"], 1>
  "GhostDB.auditAll": Calls<<A, E, R>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>, (typeof ghostdb.GhostDB)["auditAll"], 1>
  "GhostDB.audited": Calls<<Out, E, In>(layer: Layer.Layer<ghostdb.GhostDB | Out, E, In>) => Layer.Layer<ghostdb.GhostDB | Out, E, In>, (typeof ghostdb.GhostDB)["audited"], 1>
  "GhostDB.cacheEvents": Gives<Stream.Stream<ghostdb.CacheEvent, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["cacheEvents"]>
  "GhostDB.awaitIdle": Gives<Effect.Effect<void, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["awaitIdle"]>
  "GhostDB.failOpen": Calls<<A, E, R>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, E, ghostdb.GhostDB | Exclude<R, ghostdb.GhostDB>>, (typeof ghostdb.GhostDB)["failOpen"], 1>
  "GhostDB.requireLive": Calls<<E, R>(layer: Layer.Layer<ghostdb.GhostDB, E, R>) => Layer.Layer<ghostdb.GhostDB, E | ghostdb.NoMoreServers, R>, (typeof ghostdb.GhostDB)["requireLive"], 1>
  "GhostDB.getMany": Calls<(keys: Iterable<string>) => Effect.Effect<ReadonlyMap<string, ghostdb.KeyResult<Option.Option<ghostdb.Json>>>, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["getMany"], 1>
  "GhostDB.getSomes": Calls<(keys: Iterable<string>) => Effect.Effect<ReadonlyMap<string, ghostdb.Json>, ghostdb.NoMoreServers | ghostdb.KeyError, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["getSomes"], 1>
  "GhostDB.putMany": Calls<<E extends readonly [key: string, value: unknown]>(entries: Iterable<E & readonly [key: string, value: ghostdb.Storable<E[1]>]>, options?: { readonly ttl?: ghostdb.Ttl | ghostdb.ShortText | undefined; }) => Effect.Effect<ReadonlyMap<string, ghostdb.KeyResult<ghostdb.StoreResult>>, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["putMany"], 1 | 2>
  "GhostDB.addMany": Calls<<E extends readonly [key: string, value: unknown]>(entries: Iterable<E & readonly [key: string, value: ghostdb.Storable<E[1]>]>, options?: { readonly ttl?: ghostdb.Ttl | ghostdb.ShortText | undefined; }) => Effect.Effect<ReadonlyMap<string, ghostdb.KeyResult<ghostdb.StoreResult>>, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["addMany"], 1 | 2>
  "GhostDB.deleteMany": Calls<(keys: Iterable<string>) => Effect.Effect<ReadonlyMap<string, ghostdb.KeyResult<ghostdb.DeleteResult>>, never, ghostdb.GhostDB>, (typeof ghostdb.GhostDB)["deleteMany"], 1>
  "GhostDBLive": Calls<(nodesFile: string, options?: ghostdb.GhostDBOptions) => Layer.Layer<ghostdb.GhostDB, ghostdb.NodesFileError>, typeof ghostdb.GhostDBLive, 1 | 2>
  "GhostDBMemory": Calls<(options?: ghostdb.MemoryOptions) => Layer.Layer<ghostdb.GhostDB>, typeof ghostdb.GhostDBMemory, 0 | 1>
  "GhostDBOff": Gives<Layer.Layer<ghostdb.GhostDB>, typeof ghostdb.GhostDBOff>
  "GhostDBTest": Gives<Layer.Layer<ghostdb.GhostDB>, typeof ghostdb.GhostDBTest>
  "TestCluster": Gives<Context.ServiceClass<ghostdb.TestCluster, "effect-ghostdb/TestCluster", ghostdb.TestClusterService>, typeof ghostdb.TestCluster>
  "TestCluster.layer": Calls<(_0?: ghostdb.TestClusterOptions) => Layer.Layer<ghostdb.GhostDB | ghostdb.TestCluster>, (typeof ghostdb.TestCluster)["layer"], 0 | 1>
  "Invalidations.throughNodes": Gives<Effect.Effect<ghostdb.Invalidations.Invalidations, never, ghostdb.GhostDB | Scope.Scope>, typeof ghostdb.Invalidations.throughNodes>
  "Invalidations.inProcess": Gives<Effect.Effect<ghostdb.Invalidations.Invalidations>, typeof ghostdb.Invalidations.inProcess>
  "NearCache": Gives<Context.ServiceClass<ghostdb.NearCache, "effect-ghostdb/NearCache", ghostdb.NearCacheService>, typeof ghostdb.NearCache>
  "NearCache.layer, overload 1": Calls<(options: ghostdb.ConsistentNearCacheOptions) => Layer.Layer<ghostdb.GhostDB | ghostdb.NearCache, never, ghostdb.GhostDB>, (typeof ghostdb.NearCache)["layer"], 1>
  "NearCache.layer": Calls<(options: ghostdb.NearCacheLayerOptions) => Layer.Layer<ghostdb.GhostDB | ghostdb.NearCache, never, ghostdb.GhostDB>, (typeof ghostdb.NearCache)["layer"], 1>
  "NearCache.together": Calls<<A, E, R>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>, (typeof ghostdb.NearCache)["together"], 1>
  "CacheNode.make": Calls<(options?: ghostdb.CacheNode.CacheNodeOptions) => Effect.Effect<ghostdb.CacheNode.CacheNode>, typeof ghostdb.CacheNode.make, 0 | 1>
  "NodeServer.ServeError, made by new": Takes<ConstructorParameters<typeof ghostdb.NodeServer.ServeError>[0], Schema.Struct.MakeIn<{ readonly host: Schema.String; readonly port: Schema.Number; readonly cause: Schema.Defect(); }>>
  "NodeServer.ServeError._tag": Gives<"ServeError", ghostdb.NodeServer.ServeError["_tag"]>
  "NodeServer.ServeError.host": Gives<Schema.Struct.Type<{ readonly host: Schema.String; }>, Pick<ghostdb.NodeServer.ServeError, "host">>
  "NodeServer.ServeError.port": Gives<Schema.Struct.Type<{ readonly port: Schema.Number; }>, Pick<ghostdb.NodeServer.ServeError, "port">>
  "NodeServer.ServeError.cause": Gives<Schema.Struct.Type<{ readonly cause: Schema.Defect(); }>, Pick<ghostdb.NodeServer.ServeError, "cause">>
  "NodeServer.isLoopback": Calls<(host: string) => boolean, typeof ghostdb.NodeServer.isLoopback, 1>
  "NodeServer.make": Calls<(options?: ghostdb.NodeServer.NodeServerOptions) => Effect.Effect<ghostdb.NodeServer.NodeServer, ghostdb.NodeServer.ServeError, Scope.Scope>, typeof ghostdb.NodeServer.make, 0 | 1>
  "NodeServer.cluster": Calls<(options?: ghostdb.NodeServer.NodeServerClusterOptions) => Effect.Effect<ReadonlyArray<ghostdb.NodeServer.NodeServer>, ghostdb.NodeServer.ServeError, Scope.Scope>, typeof ghostdb.NodeServer.cluster, 0 | 1>
  "RaftGroup.make": Calls<(options?: ghostdb.RaftGroup.RaftGroupOptions) => Effect.Effect<ghostdb.RaftGroup.RaftGroup>, typeof ghostdb.RaftGroup.make, 0 | 1>
  "Transactions.track": Calls<<Id, Client extends ghostdb.Transactions.Transactional>(tag: Context.Service<Id, Client>, options?: ghostdb.Transactions.TrackOptions) => <Out, E, In>(layer: Layer.Layer<Id | Out, E, In>) => Layer.Layer<Id | Out, E, In>, typeof ghostdb.Transactions.track, 1 | 2>
  "Transactions.around": Calls<<A, E, R>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>, typeof ghostdb.Transactions.around, 1>
  "Transactions.fromCallback": Calls<<Tx>(begin: <A>(callback: (tx: Tx) => Promise<A>) => PromiseLike<A>) => ghostdb.Transactions.WithTransaction<Tx>, typeof ghostdb.Transactions.fromCallback, 1>
  "Transactions.kysely": Calls<<Tx>(db: { transaction(): ghostdb.Transactions.KyselyBuilder<Tx>; } | ghostdb.Transactions.KyselyBuilder<Tx>) => ghostdb.Transactions.WithTransaction<Tx>, typeof ghostdb.Transactions.kysely, 1>
  "Transactions.drizzle": Calls<<Tx, Config>(db: { transaction<A>(callback: (tx: Tx) => Promise<A>, config?: Config): PromiseLike<A>; }, config?: NoInfer<Config>) => ghostdb.Transactions.WithTransaction<Tx>, typeof ghostdb.Transactions.drizzle, 1 | 2>
  "Transactions.prisma": Calls<<Tx, Options>(db: { $transaction<A>(callback: (tx: Tx) => Promise<A>, options?: Options): PromiseLike<A>; }, options?: NoInfer<Options>) => ghostdb.Transactions.WithTransaction<Tx>, typeof ghostdb.Transactions.prisma, 1 | 2>
  "Transactions.outside": Calls<<A, E, R>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>, typeof ghostdb.Transactions.outside, 1>
  "GhostDB/get": Gives<typeof ghostdb.GhostDB.get, typeof ghostdbGhostDB.get>
  "GhostDB/put": Gives<typeof ghostdb.GhostDB.put, typeof ghostdbGhostDB.put>
  "GhostDB/add": Gives<typeof ghostdb.GhostDB.add, typeof ghostdbGhostDB.add>
  "GhostDB/delete": Gives<typeof ghostdb.GhostDB.delete, typeof ghostdbGhostDB.delete>
  "GhostDB/flush": Gives<typeof ghostdb.GhostDB.flush, typeof ghostdbGhostDB.flush>
  "GhostDB/ping": Gives<typeof ghostdb.GhostDB.ping, typeof ghostdbGhostDB.ping>
  "GhostDB/nodeSize": Gives<typeof ghostdb.GhostDB.nodeSize, typeof ghostdbGhostDB.nodeSize>
  "GhostDB/leader": Gives<typeof ghostdb.GhostDB.leader, typeof ghostdbGhostDB.leader>
  "GhostDB/getSnitchMetrics": Gives<typeof ghostdb.GhostDB.getSnitchMetrics, typeof ghostdbGhostDB.getSnitchMetrics>
  "GhostDB/getWatchdogMetrics": Gives<typeof ghostdb.GhostDB.getWatchdogMetrics, typeof ghostdbGhostDB.getWatchdogMetrics>
  "GhostDB/topology": Gives<typeof ghostdb.GhostDB.topology, typeof ghostdbGhostDB.topology>
  "GhostDB/ring": Gives<typeof ghostdb.GhostDB.ring, typeof ghostdbGhostDB.ring>
  "GhostDB/forSchema": Gives<typeof ghostdb.GhostDB.forSchema, typeof ghostdbGhostDB.forSchema>
  "GhostDB/store": Gives<typeof ghostdb.GhostDB.store, typeof ghostdbGhostDB.store>
  "GhostDB/memoize": Gives<typeof ghostdb.GhostDB.memoize, typeof ghostdbGhostDB.memoize>
  "GhostDB/withNamespace": Gives<typeof ghostdb.GhostDB.withNamespace, typeof ghostdbGhostDB.withNamespace>
  "GhostDB/withoutNamespace": Gives<typeof ghostdb.GhostDB.withoutNamespace, typeof ghostdbGhostDB.withoutNamespace>
  "GhostDB/cached": Gives<typeof ghostdb.GhostDB.cached, typeof ghostdbGhostDB.cached>
  "GhostDB/cachedFunction": Gives<typeof ghostdb.GhostDB.cachedFunction, typeof ghostdbGhostDB.cachedFunction>
  "GhostDB/storeStats": Gives<typeof ghostdb.GhostDB.storeStats, typeof ghostdbGhostDB.storeStats>
  "GhostDB/expireTags": Gives<typeof ghostdb.GhostDB.expireTags, typeof ghostdbGhostDB.expireTags>
  "GhostDB/invalidatingTags": Gives<typeof ghostdb.GhostDB.invalidatingTags, typeof ghostdbGhostDB.invalidatingTags>
  "GhostDB/dependsOn": Gives<typeof ghostdb.GhostDB.dependsOn, typeof ghostdbGhostDB.dependsOn>
  "GhostDB/auditAll": Gives<typeof ghostdb.GhostDB.auditAll, typeof ghostdbGhostDB.auditAll>
  "GhostDB/audited": Gives<typeof ghostdb.GhostDB.audited, typeof ghostdbGhostDB.audited>
  "GhostDB/cacheEvents": Gives<typeof ghostdb.GhostDB.cacheEvents, typeof ghostdbGhostDB.cacheEvents>
  "GhostDB/awaitIdle": Gives<typeof ghostdb.GhostDB.awaitIdle, typeof ghostdbGhostDB.awaitIdle>
  "GhostDB/failOpen": Gives<typeof ghostdb.GhostDB.failOpen, typeof ghostdbGhostDB.failOpen>
  "GhostDB/requireLive": Gives<typeof ghostdb.GhostDB.requireLive, typeof ghostdbGhostDB.requireLive>
  "GhostDB/getMany": Gives<typeof ghostdb.GhostDB.getMany, typeof ghostdbGhostDB.getMany>
  "GhostDB/getSomes": Gives<typeof ghostdb.GhostDB.getSomes, typeof ghostdbGhostDB.getSomes>
  "GhostDB/putMany": Gives<typeof ghostdb.GhostDB.putMany, typeof ghostdbGhostDB.putMany>
  "GhostDB/addMany": Gives<typeof ghostdb.GhostDB.addMany, typeof ghostdbGhostDB.addMany>
  "GhostDB/deleteMany": Gives<typeof ghostdb.GhostDB.deleteMany, typeof ghostdbGhostDB.deleteMany>
  "KeyValueStore/make": Calls<(_0: ghostdbKeyValueStore.KeyValueStoreOptions) => Effect.Effect<KeyValueStore.KeyValueStore, never, ghostdb.GhostDB>, typeof ghostdbKeyValueStore.make, 1>
  "KeyValueStore/layer": Calls<(options: ghostdbKeyValueStore.KeyValueStoreOptions) => Layer.Layer<KeyValueStore.KeyValueStore, never, ghostdb.GhostDB>, typeof ghostdbKeyValueStore.layer, 1>
  "Persistence/make": Calls<(_0?: ghostdbPersistence.PersistenceOptions) => Effect.Effect<Persistence.BackingPersistence["Service"], never, ghostdb.GhostDB>, typeof ghostdbPersistence.make, 0 | 1>
  "Persistence/layerBackingGhostDB": Calls<(options?: ghostdbPersistence.PersistenceOptions) => Layer.Layer<Persistence.BackingPersistence, never, ghostdb.GhostDB>, typeof ghostdbPersistence.layerBackingGhostDB, 0 | 1>
  "Persistence/layerGhostDB": Calls<(options?: ghostdbPersistence.PersistenceOptions) => Layer.Layer<Persistence.Persistence, never, ghostdb.GhostDB>, typeof ghostdbPersistence.layerGhostDB, 0 | 1>
  "Persistence/layer": Gives<typeof ghostdbPersistence.layerBackingGhostDB, typeof ghostdbPersistence.layer>
  "Persistence/layerResult": Gives<typeof ghostdbPersistence.layerGhostDB, typeof ghostdbPersistence.layerResult>
  "RateLimiter/layerStore": Calls<(_0?: ghostdbRateLimiter.RateLimiterOptions) => Layer.Layer<RateLimiter.RateLimiterStore, never, ghostdb.GhostDB>, typeof ghostdbRateLimiter.layerStore, 0 | 1>
  "RateLimiter/layer": Calls<(options?: ghostdbRateLimiter.RateLimiterOptions) => Layer.Layer<RateLimiter.RateLimiter, never, ghostdb.GhostDB>, typeof ghostdbRateLimiter.layer, 0 | 1>
  "Outbox/query, overload 1": Calls<<K, KI, A, I, R, V extends A, E2, R2, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown, L extends boolean | undefined = undefined, Fn = unknown, AtCall = object>(name: string, f: (unknown extends AtCall ? Fn : unknown) & ((...args: ghostdbOutbox.QueryArguments<K>) => Effect.Effect<V, E2, R2>) & ghostdb.Instance<A, V, ghostdb.WrittenOf<A, S>>, options: Omit<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, Types.NoInfer<K>>, "key" | "clearable" | "lock"> & ghostdbOutbox.QueryOptions<ghostdbOutbox.QueryArguments<K>, L> & { readonly args: Schema.ConstraintCodec<K, KI> & NoInfer<Schema.Codec<K, KI>> & ghostdb.JsonEncoded<KI>; readonly schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S; }) => ghostdbOutbox.Query<ghostdbOutbox.QueryArguments<K>, A, E2 | ghostdb.CallDecodeError<never, D> | F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, R | FR | R2>, typeof ghostdbOutbox.query, 3>
  "Outbox/query": Calls<<K, KI, A, I, R, V extends A, E2, R2, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, S = unknown, L extends boolean | undefined = undefined, Fn = unknown, AtCall = object>(name: string, f: (unknown extends AtCall ? Fn : unknown) & ((...args: ghostdbOutbox.QueryArguments<K>) => Effect.Effect<V, E2, R2>) & ghostdb.Instance<A, V, ghostdb.WrittenOf<A, S>>, options: (unknown extends AtCall ? never : unknown extends Fn & R2 ? any : never) | (Omit<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, Types.NoInfer<K>>, "key" | "clearable" | "lock"> & ghostdbOutbox.QueryOptions<ghostdbOutbox.QueryArguments<K>, L> & { readonly args: Schema.ConstraintCodec<K, KI> & NoInfer<Schema.Codec<K, KI>> & ghostdb.JsonEncoded<KI>; readonly schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S; })) => ghostdbOutbox.Query<ghostdbOutbox.QueryArguments<K>, A, E2 | ghostdb.CallDecodeError<never, D> | F | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, R | FR | R2>, typeof ghostdbOutbox.query, 3>
  "Outbox/DriverError, made by new": Takes<ConstructorParameters<typeof ghostdbOutbox.DriverError>[0], Schema.Struct.MakeIn<{ readonly cause: Schema.Unknown; }>>
  "Outbox/DriverError._tag": Gives<"DriverError", ghostdbOutbox.DriverError["_tag"]>
  "Outbox/DriverError.cause": Gives<Schema.Struct.Type<{ readonly cause: Schema.Unknown; }>, Pick<ghostdbOutbox.DriverError, "cause">>
  "Outbox/NotMigrated, made by new": Takes<ConstructorParameters<typeof ghostdbOutbox.NotMigrated>[0], Schema.Struct.MakeIn<{ readonly rules: Schema.$Array<Schema.String>; }>>
  "Outbox/NotMigrated._tag": Gives<"NotMigrated", ghostdbOutbox.NotMigrated["_tag"]>
  "Outbox/NotMigrated.rules": Gives<Schema.Struct.Type<{ readonly rules: Schema.$Array<Schema.String>; }>, Pick<ghostdbOutbox.NotMigrated, "rules">>
  "Outbox/NotApplied, made by new": Takes<ConstructorParameters<typeof ghostdbOutbox.NotApplied>[0], Schema.Struct.MakeIn<{ readonly reason: Schema.String; }>>
  "Outbox/NotApplied._tag": Gives<"NotApplied", ghostdbOutbox.NotApplied["_tag"]>
  "Outbox/NotApplied.reason": Gives<Schema.Struct.Type<{ readonly reason: Schema.String; }>, Pick<ghostdbOutbox.NotApplied, "reason">>
  "Outbox/rule": Calls<<C extends ghostdbOutbox.Columns = Record<never, never>, K = never>(options: ghostdbOutbox.RuleOptions<C, K>) => ghostdbOutbox.Rule, typeof ghostdbOutbox.rule, 1>
  "Outbox/table": Calls<<const C extends ghostdbOutbox.TableColumns = Record<never, never>>(name: string, columns?: C, options?: ghostdbOutbox.TableOptions) => ghostdbOutbox.Table<C>, typeof ghostdbOutbox.table, 1 | 2 | 3>
  "Outbox/reads": Gives<(...rows: ReadonlyArray<ghostdbOutbox.Rows>) => Effect.Effect<void>, typeof ghostdbOutbox.reads>
  "Outbox/driver": Calls<<D extends ghostdbOutbox.Driver>(self: D) => D, typeof ghostdbOutbox.driver, 1>
  "Outbox/migration": Calls<(rules: ReadonlyArray<ghostdbOutbox.Rule>, options?: ghostdbOutbox.OutboxOptions) => string, typeof ghostdbOutbox.migration, 1 | 2>
  "Outbox/removal": Calls<(name: string, options?: ghostdbOutbox.OutboxOptions) => string, typeof ghostdbOutbox.removal, 1 | 2>
  "Outbox/layer": Gives<{ (rules: ReadonlyArray<ghostdbOutbox.Rule>, options: ghostdbOutbox.DriverOptions): Layer.Layer<never, ghostdbOutbox.NotMigrated | ghostdbOutbox.DriverError, ghostdb.GhostDB>; (rules: ReadonlyArray<ghostdbOutbox.Rule>, options?: ghostdbOutbox.LayerOptions): Layer.Layer<never, ghostdbOutbox.NotMigrated | SqlError.SqlError, ghostdb.GhostDB | SqlClient.SqlClient>; }, typeof ghostdbOutbox.layer>
  "Outbox/awaitApplied": Gives<Effect.Effect<void, ghostdbOutbox.NotApplied>, typeof ghostdbOutbox.awaitApplied>
  "Redis/problemOf": Calls<(options: ghostdbRedis.RedisOptions) => string | undefined, typeof ghostdbRedis.problemOf, 1>
  "Redis/make": Calls<(options: ghostdbRedis.RedisOptions) => Effect.Effect<ghostdb.GhostDBService, never, Scope.Scope>, typeof ghostdbRedis.make, 1>
  "Redis/belongsToCluster": Calls<(options: ghostdbRedis.RedisOptions) => Effect.Effect<boolean>, typeof ghostdbRedis.belongsToCluster, 1>
  "Redis/invalidations": Calls<(options: ghostdbRedis.RedisOptions) => Effect.Effect<ghostdb.Invalidations.Invalidations, never, Scope.Scope>, typeof ghostdbRedis.invalidations, 1>
  "Redis/layer": Calls<(options: ghostdbRedis.RedisOptions) => Layer.Layer<ghostdb.GhostDB>, typeof ghostdbRedis.layer, 1>
  "Redis/layerConfig": Calls<(options: Config.Wrap<ghostdbRedis.RedisOptions>) => Layer.Layer<ghostdb.GhostDB, Config.ConfigError>, typeof ghostdbRedis.layerConfig, 1>
  "Resolver.CachedOptions.store": <Req extends Request.Any, E extends Schema.SchemaError, R, X extends ghostdb.Expiry, G = never, K = string>() => Takes<Pick<ghostdb.Resolver.CachedOptions<Req, E, R, X, G, K>, "store">, { readonly store: ghostdb.Store<Request.Success<Req>, E, R, X, G, ghostdb.Written, K> }>
  "Resolver.CachedOptions.key": <Req extends Request.Any, E extends Schema.SchemaError, R, X extends ghostdb.Expiry, G = never, K = string>() => Takes<Pick<ghostdb.Resolver.CachedOptions<Req, E, R, X, G, K>, "key">, { readonly key: (request: Req) => Types.NoInfer<K> }>
  "Resolver.CachedOptions.ttl": <Req extends Request.Any, E extends Schema.SchemaError, R, X extends ghostdb.Expiry, G = never, K = string>() => Takes<Pick<ghostdb.Resolver.CachedOptions<Req, E, R, X, G, K>, "ttl">, { readonly ttl?: ghostdb.Ttl | ghostdb.ShortText | undefined }>
  "Resolver.CachedOptions needs no more": <Req extends Request.Any, E extends Schema.SchemaError, R, X extends ghostdb.Expiry, G = never, K = string>() => Takes<ghostdb.Resolver.CachedOptions<Req, E, R, X, G, K>, Pick<ghostdb.Resolver.CachedOptions<Req, E, R, X, G, K>, "store" | "key">>
  "Stats.StatsOptions.interval": Takes<Pick<ghostdb.Stats.StatsOptions, "interval">, { readonly interval?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "Stats.StatsOptions needs no more": Takes<ghostdb.Stats.StatsOptions, Pick<ghostdb.Stats.StatsOptions, never>>
  "LockOptions.lease": Takes<Pick<ghostdb.LockOptions, "lease">, { readonly lease?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "LockOptions.wait": Takes<Pick<ghostdb.LockOptions, "wait">, { readonly wait?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "LockOptions.poll": Takes<Pick<ghostdb.LockOptions, "poll">, { readonly poll?: Schedule.Schedule<unknown> | undefined }>
  "LockOptions needs no more": Takes<ghostdb.LockOptions, Pick<ghostdb.LockOptions, never>>
  "LookupResult.value": <A>() => Gives<A, ghostdb.LookupResult<A>["value"]>
  "LookupResult.outcome": <A>() => Gives<"hit" | "stale" | "miss", ghostdb.LookupResult<A>["outcome"]>
  "LookupResult.age": <A>() => Gives<Option.Option<Duration.Duration>, ghostdb.LookupResult<A>["age"]>
  "LookupResult.timeLeft": <A>() => Gives<Option.Option<Duration.Duration>, ghostdb.LookupResult<A>["timeLeft"]>
  "LookupResult.reason": <A>() => Gives<(ghostdb.MissReason | undefined) | undefined, ghostdb.LookupResult<A>["reason"]>
  "LookupResult.notStored": <A>() => Gives<(ghostdb.NotStoredReason | undefined) | undefined, ghostdb.LookupResult<A>["notStored"]>
  "AuditOptions.share": <A>() => Takes<Pick<ghostdb.AuditOptions<A>, "share">, { readonly share?: number | undefined }>
  "AuditOptions.equivalence": <A>() => Takes<Pick<ghostdb.AuditOptions<A>, "equivalence">, { readonly equivalence?: Equivalence.Equivalence<A> | undefined }>
  "AuditOptions.grace": <A>() => Takes<Pick<ghostdb.AuditOptions<A>, "grace">, { readonly grace?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "AuditOptions.tables": <A>() => Takes<Pick<ghostdb.AuditOptions<A>, "tables">, { readonly tables?: boolean | undefined }>
  "AuditOptions needs no more": <A>() => Takes<ghostdb.AuditOptions<A>, Pick<ghostdb.AuditOptions<A>, never>>
  "CachedOptions, given": <A, I, R, D extends ghostdb.OnDecodeError | undefined, X extends ghostdb.Expiry, O extends ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined, F, FI, FR, S = unknown, K = string>() => Gives<ghostdb.FreshnessOptions<A, D, O, H, K> & ghostdb.OptionsByExpiry<A, X, F, FI, FR, K> & { readonly schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S; readonly expiry?: X | undefined; readonly name?: string | undefined; readonly version?: ghostdb.StoreKeyOptions<X>["version"] | undefined; readonly inheritTags?: ghostdb.StoreKeyOptions<X>["inheritTags"] | undefined; readonly transactional?: boolean | undefined; readonly namespace?: ghostdb.NamespaceRule | undefined; readonly readTimeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined; }, ghostdb.CachedOptions<A, I, R, D, X, O, H, F, FI, FR, S, K>>
  "CachedOptions, taken": <A, I, R, D extends ghostdb.OnDecodeError | undefined, X extends ghostdb.Expiry, O extends ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined, F, FI, FR, S = unknown, K = string>() => Takes<ghostdb.CachedOptions<A, I, R, D, X, O, H, F, FI, FR, S, K>, ghostdb.FreshnessOptions<A, D, O, H, K> & ghostdb.OptionsByExpiry<A, X, F, FI, FR, K> & { readonly schema: Schema.ConstraintCodec<A, I, R, R> & NoInfer<Schema.Codec<A, I, R, R>> & ghostdb.JsonEncoded<I> & S; readonly expiry?: X | undefined; readonly name?: string | undefined; readonly version?: ghostdb.StoreKeyOptions<X>["version"] | undefined; readonly inheritTags?: ghostdb.StoreKeyOptions<X>["inheritTags"] | undefined; readonly transactional?: boolean | undefined; readonly namespace?: ghostdb.NamespaceRule | undefined; readonly readTimeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined; }>
  "ExactFreshnessOptions.staleFor": <A, F, FI, FR, K = string>() => Takes<Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, "staleFor">, { readonly staleFor?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "ExactFreshnessOptions.refreshAhead": <A, F, FI, FR, K = string>() => Takes<Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, "refreshAhead">, { readonly refreshAhead?: boolean | number | undefined }>
  "ExactFreshnessOptions.reloadBackoff": <A, F, FI, FR, K = string>() => Takes<Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, "reloadBackoff">, { readonly reloadBackoff?: Schedule.Schedule<unknown> | undefined }>
  "ExactFreshnessOptions.failure": <A, F, FI, FR, K = string>() => Takes<Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, "failure">, { readonly failure?: ghostdb.FailureOptions<F, FI, FR> | undefined }>
  "ExactFreshnessOptions.absenceTtl": <A, F, FI, FR, K = string>() => Takes<Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, "absenceTtl">, { readonly absenceTtl?: ghostdb.Ttl | ghostdb.ShortText | undefined }>
  "ExactFreshnessOptions.tags": <A, F, FI, FR, K = string>() => Takes<Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, "tags">, { readonly tags?: ReadonlyArray<string> | ((value: A, key: K) => ReadonlyArray<string>) | undefined }>
  "ExactFreshnessOptions.extraTags": <A, F, FI, FR, K = string>() => Takes<Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, "extraTags">, { readonly extraTags?: ReadonlyArray<string> | ((value: A, key: K) => ReadonlyArray<string>) | undefined }>
  "ExactFreshnessOptions needs no more": <A, F, FI, FR, K = string>() => Takes<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, Pick<ghostdb.ExactFreshnessOptions<A, F, FI, FR, K>, never>>
  "ExpireOptions.keepStale": <X extends ghostdb.Expiry = "exact">() => Takes<Pick<ghostdb.ExpireOptions<X>, "keepStale">, { readonly keepStale?: ghostdb.IfExact<X, boolean> | undefined }>
  "ExpireOptions needs no more": <X extends ghostdb.Expiry = "exact">() => Takes<ghostdb.ExpireOptions<X>, Pick<ghostdb.ExpireOptions<X>, never>>
  "Expiry, taken": Takes<ghostdb.Expiry, "exact" | "server">
  "FailureOptions.schema": <F, FI, FR>() => Takes<Pick<ghostdb.FailureOptions<F, FI, FR>, "schema">, { readonly schema: Schema.ConstraintCodec<F, FI, FR, FR> & NoInfer<Schema.Codec<F, FI, FR, FR>> & ghostdb.JsonEncoded<FI> }>
  "FailureOptions.ttl": <F, FI, FR>() => Takes<Pick<ghostdb.FailureOptions<F, FI, FR>, "ttl">, { readonly ttl: ghostdb.Ttl | ghostdb.ShortText }>
  "FailureOptions.replacesStale": <F, FI, FR>() => Takes<Pick<ghostdb.FailureOptions<F, FI, FR>, "replacesStale">, { readonly replacesStale?: boolean | undefined }>
  "FailureOptions needs no more": <F, FI, FR>() => Takes<ghostdb.FailureOptions<F, FI, FR>, Pick<ghostdb.FailureOptions<F, FI, FR>, "schema" | "ttl">>
  "FreshnessOptions.ttl": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, "ttl">, { readonly ttl?: ghostdb.Ttl | ghostdb.ShortText | ((value: A, key: K) => ghostdb.Ttl | ghostdb.ShortText) | undefined }>
  "FreshnessOptions.jitter": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, "jitter">, { readonly jitter?: number | undefined }>
  "FreshnessOptions.timeout": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, "timeout">, { readonly timeout?: ghostdb.TimeoutOptions<H> | undefined }>
  "FreshnessOptions.lock": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, "lock">, { readonly lock?: boolean | ghostdb.LockOptions | undefined }>
  "FreshnessOptions.onDecodeError": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, "onDecodeError">, { readonly onDecodeError?: D }>
  "FreshnessOptions.onOutage": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, "onOutage">, { readonly onOutage?: O }>
  "FreshnessOptions.audit": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, "audit">, { readonly audit?: number | false | ghostdb.AuditOptions<Types.NoInfer<A>> | undefined }>
  "FreshnessOptions needs no more": <A, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, K = string>() => Takes<ghostdb.FreshnessOptions<A, D, O, H, K>, Pick<ghostdb.FreshnessOptions<A, D, O, H, K>, never>>
  "FunctionOptions.args": <P, PI>() => Takes<Pick<ghostdb.FunctionOptions<P, PI>, "args">, { readonly args: Schema.ConstraintCodec<P, PI> & NoInfer<Schema.Codec<P, PI>> & ghostdb.JsonEncoded<PI> }>
  "FunctionOptions.prefix": <P, PI>() => Takes<Pick<ghostdb.FunctionOptions<P, PI>, "prefix">, { readonly prefix: string }>
  "FunctionOptions needs no more": <P, PI>() => Takes<ghostdb.FunctionOptions<P, PI>, Pick<ghostdb.FunctionOptions<P, PI>, "args" | "prefix">>
  "GetOrElseOptions, taken": <A, X extends ghostdb.Expiry, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, F = never, FI = never, FR = never, K = string>() => Takes<ghostdb.GetOrElseOptions<A, X, D, O, H, F, FI, FR, K>, ghostdb.FreshnessOptions<A, D, O, H, K> & ghostdb.OptionsByExpiry<A, X, F, FI, FR, K>>
  "IfExact, given": <X extends ghostdb.Expiry, T>() => Gives<{ readonly exact: T; readonly server: ghostdb.NeedsExactExpiry<NonNullable<T>>; }[`${X}`], ghostdb.IfExact<X, T>>
  "IfExact, taken": <X extends ghostdb.Expiry, T>() => Takes<ghostdb.IfExact<X, T>, { readonly exact: T; readonly server: ghostdb.NeedsExactExpiry<NonNullable<T>>; }[`${X}`]>
  "NamedStoreOptions.ttl": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "ttl">, { readonly ttl: ghostdb.Ttl | ghostdb.ShortText | ((value: A, key: Types.NoInfer<K>) => ghostdb.Ttl | ghostdb.ShortText) }>
  "NamedStoreOptions.prefix": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "prefix">, { readonly prefix?: string | undefined }>
  "NamedStoreOptions.key": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "key">, { readonly key?: (Schema.ConstraintCodec<K, KI> & NoInfer<Schema.Codec<K, KI>> & ghostdb.JsonEncoded<KI>) | undefined }>
  "NamedStoreOptions.version": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "version">, { readonly version?: "auto" | (string & {}) | number | undefined }>
  "NamedStoreOptions.clearable": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "clearable">, { readonly clearable?: boolean | undefined }>
  "NamedStoreOptions.inheritTags": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "inheritTags">, { readonly inheritTags?: boolean | undefined }>
  "NamedStoreOptions.onDecodeError": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "onDecodeError">, { readonly onDecodeError?: D }>
  "NamedStoreOptions.readTimeout": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "readTimeout">, { readonly readTimeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "NamedStoreOptions needs no more": <A = unknown, D extends ghostdb.OnDecodeError | undefined = "miss", O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, Pick<ghostdb.NamedStoreOptions<A, D, O, H, F, FI, FR, K, KI>, "ttl"> & Omit<ghostdb.StoreKeyOptions<"exact", K, KI>, "name" | "expiry"> & ghostdb.FreshnessOptions<A, D, O, H, Types.NoInfer<K>> & ghostdb.ExactFreshnessOptions<A, F, FI, FR, Types.NoInfer<K>>>
  "NamespaceRule, given": Gives<"optional" | "required" | "common", ghostdb.NamespaceRule>
  "NamespaceRule, taken": Takes<ghostdb.NamespaceRule, "optional" | "required" | "common">
  "NeedsExactExpiry, given": <T = unknown>() => Gives<T & { readonly 'needs a store with expiry: "exact"': never; }, ghostdb.NeedsExactExpiry<T>>
  "NeedsExactExpiry, taken": <T = unknown>() => Takes<ghostdb.NeedsExactExpiry<T>, T & { readonly 'needs a store with expiry: "exact"': never; }>
  "OnDecodeError, given": Gives<"fail" | "miss", ghostdb.OnDecodeError>
  "OnDecodeError, taken": Takes<ghostdb.OnDecodeError, "fail" | "miss">
  "OnOutage, taken": Takes<ghostdb.OnOutage, "fail" | "run">
  "PutOptions.ttl": <A, X extends ghostdb.Expiry = ghostdb.Expiry, K = string>() => Takes<Pick<ghostdb.PutOptions<A, X, K>, "ttl">, { readonly ttl?: ghostdb.Ttl | ghostdb.ShortText | undefined }>
  "PutOptions.tags": <A, X extends ghostdb.Expiry = ghostdb.Expiry, K = string>() => Takes<Pick<ghostdb.PutOptions<A, X, K>, "tags">, { readonly tags?: ghostdb.IfExact<X, ghostdb.ExactFreshnessOptions<A, never, never, never, K>["tags"]> | undefined }>
  "PutOptions.extraTags": <A, X extends ghostdb.Expiry = ghostdb.Expiry, K = string>() => Takes<Pick<ghostdb.PutOptions<A, X, K>, "extraTags">, { readonly extraTags?: ghostdb.IfExact<X, ghostdb.ExactFreshnessOptions<A, never, never, never, K>["tags"]> | undefined }>
  "PutOptions needs no more": <A, X extends ghostdb.Expiry = ghostdb.Expiry, K = string>() => Takes<ghostdb.PutOptions<A, X, K>, Pick<ghostdb.PutOptions<A, X, K>, never>>
  "StoreKeyOptions.prefix": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "prefix">, { readonly prefix?: string | undefined }>
  "StoreKeyOptions.name": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "name">, { readonly name?: string | undefined }>
  "StoreKeyOptions.key": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "key">, { readonly key?: (Schema.ConstraintCodec<K, KI> & NoInfer<Schema.Codec<K, KI>> & ghostdb.JsonEncoded<KI>) | undefined }>
  "StoreKeyOptions.version": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "version">, { readonly version?: ghostdb.IfExact<Types.NoInfer<X>, "auto" | (string & {}) | number> | undefined }>
  "StoreKeyOptions.expiry": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "expiry">, { readonly expiry?: X | undefined }>
  "StoreKeyOptions.clearable": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "clearable">, { readonly clearable?: boolean | undefined }>
  "StoreKeyOptions.inheritTags": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "inheritTags">, { readonly inheritTags?: ghostdb.IfExact<Types.NoInfer<X>, boolean> | undefined }>
  "StoreKeyOptions.maxReloads": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "maxReloads">, { readonly maxReloads?: ghostdb.IfExact<Types.NoInfer<X>, number> | undefined }>
  "StoreKeyOptions.transactional": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "transactional">, { readonly transactional?: boolean | undefined }>
  "StoreKeyOptions.namespace": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "namespace">, { readonly namespace?: ghostdb.NamespaceRule | undefined }>
  "StoreKeyOptions.readTimeout": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<Pick<ghostdb.StoreKeyOptions<X, K, KI>, "readTimeout">, { readonly readTimeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "StoreKeyOptions needs no more": <X extends ghostdb.Expiry, K = string, KI = never>() => Takes<ghostdb.StoreKeyOptions<X, K, KI>, Pick<ghostdb.StoreKeyOptions<X, K, KI>, never>>
  "StoreOptions, given": <A = unknown, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, X extends ghostdb.Expiry = ghostdb.Expiry, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Gives<ghostdb.StoreKeyOptions<X, K, KI> & ghostdb.FreshnessOptions<A, D, O, H, Types.NoInfer<K>> & ghostdb.OptionsByExpiry<A, X, F, FI, FR, Types.NoInfer<K>>, ghostdb.StoreOptions<A, D, X, O, H, F, FI, FR, K, KI>>
  "StoreOptions, taken": <A = unknown, D extends ghostdb.OnDecodeError | undefined = ghostdb.OnDecodeError | undefined, X extends ghostdb.Expiry = ghostdb.Expiry, O extends ghostdb.OnOutage | undefined = ghostdb.OnOutage | undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined, F = never, FI = never, FR = never, K = string, KI = never>() => Takes<ghostdb.StoreOptions<A, D, X, O, H, F, FI, FR, K, KI>, ghostdb.StoreKeyOptions<X, K, KI> & ghostdb.FreshnessOptions<A, D, O, H, Types.NoInfer<K>> & ghostdb.OptionsByExpiry<A, X, F, FI, FR, Types.NoInfer<K>>>
  "TimeoutOptions.soft": <H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined>() => Takes<Pick<ghostdb.TimeoutOptions<H>, "soft">, { readonly soft?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "TimeoutOptions.hard": <H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined>() => Takes<Pick<ghostdb.TimeoutOptions<H>, "hard">, { readonly hard?: H }>
  "TimeoutOptions needs no more": <H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = ghostdb.DurationLike | ghostdb.ShortText | undefined>() => Takes<ghostdb.TimeoutOptions<H>, Pick<ghostdb.TimeoutOptions<H>, never>>
  "Written, given": Gives<"instances" | "values", ghostdb.Written>
  "Written, taken": Takes<ghostdb.Written, "instances" | "values">
  "ReadStats.getHits": Gives<number, ghostdb.ReadStats["getHits"]>
  "ReadStats.getMisses": Gives<number, ghostdb.ReadStats["getMisses"]>
  "ReadStats.missReasons": Gives<{ readonly [Reason in ghostdb.MissReason]?: number; }, ghostdb.ReadStats["missReasons"]>
  "ReadStats.notStored": Gives<{ readonly [Reason in ghostdb.NotStoredReason]?: number; }, ghostdb.ReadStats["notStored"]>
  "ReadStats.failedAudits": Gives<number, ghostdb.ReadStats["failedAudits"]>
  "MissReason, taken": Takes<ghostdb.MissReason, "absent" | "expired" | "invalidated" | "version" | "undecodable" | "negative" | "outage" | "unapplied" | "transaction" | "key" | "namespace" | "off">
  "NotStoredReason, taken": Takes<ghostdb.NotStoredReason, "absent" | "outage" | "failed" | "interrupted" | "overtaken" | "too_large" | "unfit" | "ttl" | "inner" | "refused" | "bypassed">
  "AuditStats.audited": Gives<number, ghostdb.AuditStats["audited"]>
  "AuditStats.outdated": Gives<number, ghostdb.AuditStats["outdated"]>
  "StoreStats.store": Gives<string, ghostdb.StoreStats["store"]>
  "StoreStats.hits": Gives<number, ghostdb.StoreStats["hits"]>
  "StoreStats.misses": Gives<number, ghostdb.StoreStats["misses"]>
  "StoreStats.loads": Gives<number, ghostdb.StoreStats["loads"]>
  "StoreStats.loadMillis": Gives<number, ghostdb.StoreStats["loadMillis"]>
  "StoreStats.savedMillis": Gives<number, ghostdb.StoreStats["savedMillis"]>
  "StoreStats.reloads": Gives<number, ghostdb.StoreStats["reloads"]>
  "StoreStats.unchanged": Gives<number, ghostdb.StoreStats["unchanged"]>
  "StoreStats.unchangedAfterInvalidation": Gives<(number | undefined) | undefined, ghostdb.StoreStats["unchangedAfterInvalidation"]>
  "CachedFunction.invalidating": <Self, P extends ReadonlyArray<unknown>, A, E = never, R = never, G = never>() => Gives<(...args: P) => ghostdb.Invalidating<Self>, ghostdb.CachedFunction<Self, P, A, E, R, G>["invalidating"]>
  "CachedFunction.delete": <Self, P extends ReadonlyArray<unknown>, A, E = never, R = never, G = never>() => Gives<(...args: P) => Effect.Effect<ghostdb.DeleteResult, ghostdb.NoMoreServers, Self>, ghostdb.CachedFunction<Self, P, A, E, R, G>["delete"]>
  "CachedFunction.refresh": <Self, P extends ReadonlyArray<unknown>, A, E = never, R = never, G = never>() => Gives<(...args: P) => Effect.Effect<A, E | ghostdb.NoMoreServers, Self | R>, ghostdb.CachedFunction<Self, P, A, E, R, G>["refresh"]>
  "CachedFunction.bound": <Self, P extends ReadonlyArray<unknown>, A, E = never, R = never, G = never>() => Gives<Effect.Effect<ghostdb.CachedFunction<never, P, A, E, R, G>, never, Self>, ghostdb.CachedFunction<Self, P, A, E, R, G>["bound"]>
  "Invalidating, given": <Self = never>() => Gives<<A, E, R>(write: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R | Self>, ghostdb.Invalidating<Self>>
  "Invalidating, taken": <Self = never>() => Takes<ghostdb.Invalidating<Self>, <A, E, R>(write: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R | Self>>
  "Loader, taken": <K, A, E = never, R = never>() => Takes<ghostdb.Loader<K, A, E, R>, ((keys: ReadonlyArray<K>) => Effect.Effect<Iterable<readonly [key: K, value: A]> | { readonly [key: string]: A; }, E, R>) | { readonly rows: (keys: ReadonlyArray<K>) => Effect.Effect<Iterable<A>, E, R>; readonly key: (row: A) => K; }>
  "StoreOf.get": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(key: K) => Effect.Effect<Option.Option<A>, OE | KE | E, Self | R>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["get"], 1>
  "StoreOf.put": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Gives<ghostdb.StoreWrite<A, Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | KE | Schema.SchemaError, Self | R>, W, K, ghostdb.PutOptions<A, X, K>>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["put"]>
  "StoreOf.add": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Gives<ghostdb.StoreWrite<A, Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | KE | Schema.SchemaError, Self | R>, W, K, ghostdb.PutOptions<A, X, K>>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["add"]>
  "StoreOf.invalidating": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(key: K) => ghostdb.Invalidating<Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["invalidating"], 1>
  "StoreOf.invalidatingMany": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(keys: Iterable<K>) => ghostdb.Invalidating<Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["invalidatingMany"], 1>
  "StoreOf.invalidatingTags": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(tags: Iterable<string>) => ghostdb.Invalidating<Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["invalidatingTags"], 1>
  "StoreOf.delete": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(key: K) => Effect.Effect<ghostdb.DeleteResult, ghostdb.NoMoreServers | KE, Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["delete"], 1>
  "StoreOf.getMany": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, Result.Result<Option.Option<A>, OE | KE | E>>, never, Self | R>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["getMany"], 1>
  "StoreOf.getSomes": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, A>, OE | KE | E, Self | R>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["getSomes"], 1>
  "StoreOf.putMany": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Gives<ghostdb.StoreWriteMany<A, Effect.Effect<ReadonlyMap<K, Result.Result<ghostdb.StoreResult, ghostdb.NoMoreServers | KE | Schema.SchemaError>>, never, Self | R>, W, K, ghostdb.PutOptions<A, X, K>>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["putMany"]>
  "StoreOf.addMany": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Gives<ghostdb.StoreWriteMany<A, Effect.Effect<ReadonlyMap<K, Result.Result<ghostdb.StoreResult, ghostdb.NoMoreServers | KE | Schema.SchemaError>>, never, Self | R>, W, K, ghostdb.PutOptions<A, X, K>>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["addMany"]>
  "StoreOf.deleteMany": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, Result.Result<ghostdb.DeleteResult, ghostdb.NoMoreServers | KE>>, never, Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["deleteMany"], 1>
  "StoreOf.getOrElse": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<<E2, R2, D extends ghostdb.OnDecodeError | undefined = undefined, O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, V extends A = A>(key: K, effect: (Effect.Effect<V, E2, R2> | ((previous: Option.Option<A>) => Effect.Effect<V, E2, R2>)) & ghostdb.Instance<A, V, W>, options?: ghostdb.GetOrElseOptions<A, X, D, O, H, F, FI, FR, K>) => Effect.Effect<A, E2 | Types.NoInfer<F> | G | ghostdb.CallDecodeError<E, D> | KE | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, Self | R | R2 | Types.NoInfer<FR>>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["getOrElse"], 2 | 3>
  "StoreOf.lookup": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<<E2, R2, D extends ghostdb.OnDecodeError | undefined = undefined, O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, V extends A = A>(key: K, effect: (Effect.Effect<V, E2, R2> | ((previous: Option.Option<A>) => Effect.Effect<V, E2, R2>)) & ghostdb.Instance<A, V, W>, options?: ghostdb.GetOrElseOptions<A, X, D, O, H, F, FI, FR, K>) => Effect.Effect<ghostdb.LookupResult<A>, E2 | Types.NoInfer<F> | G | ghostdb.CallDecodeError<E, D> | KE | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, Self | R | R2 | Types.NoInfer<FR>>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["lookup"], 2 | 3>
  "StoreOf.getOrElseMany": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<<E2, R2, D extends ghostdb.OnDecodeError | undefined = undefined, O extends ghostdb.OnOutage | undefined = undefined, H extends ghostdb.DurationLike | ghostdb.ShortText | undefined = undefined, F = never, FI = never, FR = never, V extends A = A>(keys: Iterable<K>, loader: ghostdb.Loader<K, V, E2, R2> & ghostdb.Instance<A, V, W>, options?: ghostdb.GetOrElseOptions<A, X, D, O, H, F, FI, FR, K>) => Effect.Effect<ReadonlyMap<K, A>, E2 | Types.NoInfer<F> | G | ghostdb.CallDecodeError<E, D> | KE | ghostdb.OutageError<O> | ghostdb.TimeoutError<H>, Self | R | R2 | Types.NoInfer<FR>>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["getOrElseMany"], 2 | 3>
  "StoreOf.refresh": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<<E2, R2, V extends A = A>(key: K, effect: Effect.Effect<V, E2, R2> & ghostdb.Instance<A, V, W>, options?: ghostdb.PutOptions<A, X, K>) => Effect.Effect<A, E2 | ghostdb.NoMoreServers | KE, Self | R | R2>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["refresh"], 2 | 3>
  "StoreOf.expire": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(key: K, options?: ghostdb.ExpireOptions<X>) => Effect.Effect<void, ghostdb.NoMoreServers | KE, Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["expire"], 1 | 2>
  "StoreOf.expireTags": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(tags: Iterable<string>, options?: ghostdb.ExpireOptions) => Effect.Effect<void, ghostdb.NoMoreServers, Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["expireTags"], 1 | 2>
  "StoreOf.expireAll": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(options?: ghostdb.ExpireOptions<X>) => Effect.Effect<void, ghostdb.NoMoreServers, Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["expireAll"], 0 | 1>
  "StoreOf.bound": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Gives<Effect.Effect<ghostdb.StoreOf<never, A, E, R, X, G, W, K, KE, OE>, never, Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["bound"]>
  "StoreOf.clear": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Gives<Effect.Effect<void, ghostdb.NoMoreServers | KE, Self>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["clear"]>
  "StoreOf.request": <Self, A, E extends Schema.SchemaError = Schema.SchemaError, R = never, X extends ghostdb.Expiry = "server", G = never, W extends ghostdb.Written = ghostdb.Written, K = string, KE = ghostdb.KeyError, OE = ghostdb.NoMoreServers>() => Calls<(key: K) => Effect.Effect<Option.Option<A>, OE | KE | E, Self | R>, ghostdb.StoreOf<Self, A, E, R, X, G, W, K, KE, OE>["request"], 1>
  "ClientOptions.nodes": Takes<Pick<ghostdb.ClientOptions, "nodes">, { readonly nodes: ghostdb.NodesFile.NodeList }>
  "ClientOptions.changes": Takes<Pick<ghostdb.ClientOptions, "changes">, { readonly changes?: Stream.Stream<ghostdb.NodesFile.NodeList> | undefined }>
  "ClientOptions needs no more": Takes<ghostdb.ClientOptions, Pick<ghostdb.ClientOptions, "nodes"> & ghostdb.GhostDBOptions>
  "NodesFile.Endpoint.host": Gives<string, ghostdb.NodesFile.Endpoint["host"]>
  "NodesFile.Endpoint.port": Gives<number, ghostdb.NodesFile.Endpoint["port"]>
  "NodesFile.NodeList, given": Gives<ReadonlyArray<string> & { readonly replicas?: number | undefined; }, ghostdb.NodesFile.NodeList>
  "NodesFile.NodeList, taken": Takes<ghostdb.NodesFile.NodeList, ReadonlyArray<string> & { readonly replicas?: number | undefined; }>
  "NodesFile.WatchFileOptions.debounce": Takes<Pick<ghostdb.NodesFile.WatchFileOptions, "debounce">, { readonly debounce?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "NodesFile.WatchFileOptions.poll": Takes<Pick<ghostdb.NodesFile.WatchFileOptions, "poll">, { readonly poll?: Schedule.Schedule<unknown> | undefined }>
  "NodesFile.WatchFileOptions.timeout": Takes<Pick<ghostdb.NodesFile.WatchFileOptions, "timeout">, { readonly timeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "NodesFile.WatchFileOptions needs no more": Takes<ghostdb.NodesFile.WatchFileOptions, Pick<ghostdb.NodesFile.WatchFileOptions, never> & ghostdb.NodesFile.RemovalOptions>
  "NodesFile.Parsed.nodes": Gives<ghostdb.NodesFile.NodeList, ghostdb.NodesFile.Parsed["nodes"]>
  "NodesFile.Parsed.warnings": Gives<ReadonlyArray<ghostdb.NodesFile.Warning>, ghostdb.NodesFile.Parsed["warnings"]>
  "NodesFile.Warning.line": Gives<number, ghostdb.NodesFile.Warning["line"]>
  "NodesFile.Warning.text": Gives<string, ghostdb.NodesFile.Warning["text"]>
  "NodesFile.Warning.reason": Gives<string, ghostdb.NodesFile.Warning["reason"]>
  "NodesFile.WatchUrlOptions.poll": Takes<Pick<ghostdb.NodesFile.WatchUrlOptions, "poll">, { readonly poll?: Schedule.Schedule<unknown> | undefined }>
  "NodesFile.WatchUrlOptions.timeout": Takes<Pick<ghostdb.NodesFile.WatchUrlOptions, "timeout">, { readonly timeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "NodesFile.WatchUrlOptions needs no more": Takes<ghostdb.NodesFile.WatchUrlOptions, Pick<ghostdb.NodesFile.WatchUrlOptions, never> & ghostdb.NodesFile.RemovalOptions>
  "NodesFile.RemovalOptions.confirmRemovals": Takes<Pick<ghostdb.NodesFile.RemovalOptions, "confirmRemovals">, { readonly confirmRemovals?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "NodesFile.RemovalOptions needs no more": Takes<ghostdb.NodesFile.RemovalOptions, Pick<ghostdb.NodesFile.RemovalOptions, never>>
  "NodesFile.Watched.nodes": Gives<ghostdb.NodesFile.NodeList, ghostdb.NodesFile.Watched["nodes"]>
  "NodesFile.Watched.changes": Gives<Stream.Stream<ghostdb.NodesFile.NodeList>, ghostdb.NodesFile.Watched["changes"]>
  "Monitor.MonitorEvent.at": Gives<number, ghostdb.Monitor.MonitorEvent["at"]>
  "Monitor.MonitorEvent.node": Gives<string, ghostdb.Monitor.MonitorEvent["node"]>
  "Monitor.MonitorEvent.kind": Takes<Pick<ghostdb.Monitor.MonitorEvent, "kind">, { readonly kind: "live" | "dead" | "dialect" | "leader" | "joined" | "left" }>
  "Monitor.MonitorEvent.detail": Gives<string, ghostdb.Monitor.MonitorEvent["detail"]>
  "Monitor.MonitorState.nodes": Gives<ReadonlyMap<string, ghostdb.Monitor.NodeView>, ghostdb.Monitor.MonitorState["nodes"]>
  "Monitor.MonitorState.events": Gives<ReadonlyArray<ghostdb.Monitor.MonitorEvent>, ghostdb.Monitor.MonitorState["events"]>
  "Monitor.MonitorState.totals": Gives<ReadonlyArray<ghostdb.Monitor.Totals>, ghostdb.Monitor.MonitorState["totals"]>
  "Monitor.NodeView.node": Gives<string, ghostdb.Monitor.NodeView["node"]>
  "Monitor.NodeView.status": Gives<"unknown" | "live" | "dead", ghostdb.Monitor.NodeView["status"]>
  "Monitor.NodeView.since": Gives<number, ghostdb.Monitor.NodeView["since"]>
  "Monitor.NodeView.dialect": Gives<Option.Option<ghostdb.Dialect>, ghostdb.Monitor.NodeView["dialect"]>
  "Monitor.NodeView.failure": Gives<Option.Option<ghostdb.Fault>, ghostdb.Monitor.NodeView["failure"]>
  "Monitor.NodeView.leads": Gives<boolean, ghostdb.Monitor.NodeView["leads"]>
  "Monitor.NodeView.roundTrips": Gives<ReadonlyArray<ghostdb.Monitor.RoundTrip>, ghostdb.Monitor.NodeView["roundTrips"]>
  "Monitor.NodeView.pings": Gives<number, ghostdb.Monitor.NodeView["pings"]>
  "Monitor.NodeView.lost": Gives<number, ghostdb.Monitor.NodeView["lost"]>
  "Monitor.NodeView.entries": Gives<Option.Option<number>, ghostdb.Monitor.NodeView["entries"]>
  "Monitor.NodeView.snitch": Gives<ReadonlyArray<ghostdb.SnitchMetrics>, ghostdb.Monitor.NodeView["snitch"]>
  "Monitor.NodeView.watchdog": Gives<ReadonlyArray<ghostdb.WatchdogMetrics>, ghostdb.Monitor.NodeView["watchdog"]>
  "Monitor.NodeView.rowsDue": Gives<number, ghostdb.Monitor.NodeView["rowsDue"]>
  "Monitor.RoundTrip.at": Gives<number, ghostdb.Monitor.RoundTrip["at"]>
  "Monitor.RoundTrip.millis": Gives<number, ghostdb.Monitor.RoundTrip["millis"]>
  "Monitor.Totals.at": Gives<number, ghostdb.Monitor.Totals["at"]>
  "Monitor.Totals.live": Gives<number, ghostdb.Monitor.Totals["live"]>
  "Monitor.Totals.millis": Gives<number, ghostdb.Monitor.Totals["millis"]>
  "Monitor.Totals.entries": Gives<number, ghostdb.Monitor.Totals["entries"]>
  "Monitor.Totals.requests": Gives<number, ghostdb.Monitor.Totals["requests"]>
  "Monitor.Rates.Row.Timestamp": Gives<string, ghostdb.Monitor.Rates.Row["Timestamp"]>
  "Monitor.MonitorOptions.nodes": Takes<Pick<ghostdb.Monitor.MonitorOptions, "nodes">, { readonly nodes: ReadonlyArray<string> }>
  "Monitor.MonitorOptions.changes": Takes<Pick<ghostdb.Monitor.MonitorOptions, "changes">, { readonly changes?: Stream.Stream<ReadonlyArray<string>> | undefined }>
  "Monitor.MonitorOptions.interval": Takes<Pick<ghostdb.Monitor.MonitorOptions, "interval">, { readonly interval?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "Monitor.MonitorOptions.metrics": Takes<Pick<ghostdb.Monitor.MonitorOptions, "metrics">, { readonly metrics?: boolean | undefined }>
  "Monitor.MonitorOptions needs no more": Takes<ghostdb.Monitor.MonitorOptions, Pick<ghostdb.Monitor.MonitorOptions, "nodes"> & ghostdb.Probe.ProbeOptions>
  "Monitor.Monitor.state": Gives<Effect.Effect<ghostdb.Monitor.MonitorState>, ghostdb.Monitor.Monitor["state"]>
  "Monitor.Monitor.changes": Gives<Stream.Stream<ghostdb.Monitor.MonitorState>, ghostdb.Monitor.Monitor["changes"]>
  "Probe.ProbeOptions.timeout": Takes<Pick<ghostdb.Probe.ProbeOptions, "timeout">, { readonly timeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "Probe.ProbeOptions needs no more": Takes<ghostdb.Probe.ProbeOptions, Pick<ghostdb.Probe.ProbeOptions, never> & Pick<ghostdb.GhostDBOptions, "port" | "protocol" | "headers" | "tls" | "maxReplyBytes">>
  "Probe.Pong.dialect": Gives<ghostdb.Dialect, ghostdb.Probe.Pong["dialect"]>
  "Probe.Pong.millis": Gives<number, ghostdb.Probe.Pong["millis"]>
  "Probe.Probe.ping": Calls<(node: string) => Effect.Effect<ghostdb.Probe.Pong, ghostdb.Fault>, ghostdb.Probe.Probe["ping"], 1>
  "Probe.Probe.nodeSize": Calls<(node: string, dialect: ghostdb.Dialect) => Effect.Effect<Option.Option<number>, ghostdb.Fault>, ghostdb.Probe.Probe["nodeSize"], 2>
  "Probe.Probe.flush": Calls<(node: string, dialect: ghostdb.Dialect) => Effect.Effect<ghostdb.FlushResult, ghostdb.Fault>, ghostdb.Probe.Probe["flush"], 2>
  "Probe.Probe.snitchMetrics": Calls<(node: string, dialect: ghostdb.Dialect) => Effect.Effect<ReadonlyArray<ghostdb.SnitchMetrics>, ghostdb.Fault>, ghostdb.Probe.Probe["snitchMetrics"], 2>
  "Probe.Probe.watchdogMetrics": Calls<(node: string, dialect: ghostdb.Dialect) => Effect.Effect<ReadonlyArray<ghostdb.WatchdogMetrics>, ghostdb.Fault>, ghostdb.Probe.Probe["watchdogMetrics"], 2>
  "Probe.Probe.get": Calls<(node: string, dialect: ghostdb.Dialect, key: string) => Effect.Effect<Option.Option<ghostdb.Json>, ghostdb.Fault>, ghostdb.Probe.Probe["get"], 3>
  "Probe.Probe.release": Calls<(node: string) => Effect.Effect<void>, ghostdb.Probe.Probe["release"], 1>
  "RingPlan.Move.from": Gives<string, ghostdb.RingPlan.Move["from"]>
  "RingPlan.Move.to": Gives<string, ghostdb.RingPlan.Move["to"]>
  "RingPlan.Move.share": Gives<number, ghostdb.RingPlan.Move["share"]>
  "RingPlan.ShareChange.node": Gives<string, ghostdb.RingPlan.ShareChange["node"]>
  "RingPlan.ShareChange.before": Gives<number, ghostdb.RingPlan.ShareChange["before"]>
  "RingPlan.ShareChange.after": Gives<number, ghostdb.RingPlan.ShareChange["after"]>
  "RingPlan.Change.shares": Gives<ReadonlyArray<ghostdb.RingPlan.ShareChange>, ghostdb.RingPlan.Change["shares"]>
  "RingPlan.Change.moves": Gives<ReadonlyArray<ghostdb.RingPlan.Move>, ghostdb.RingPlan.Change["moves"]>
  "RingPlan.Change.moved": Gives<number, ghostdb.RingPlan.Change["moved"]>
  "RingPlan.Death.node": Gives<string, ghostdb.RingPlan.Death["node"]>
  "RingPlan.Death.heirs": Gives<ReadonlyArray<{ readonly node: string; readonly share: number; }>, ghostdb.RingPlan.Death["heirs"]>
  "RingPlan.Death.busiest": Gives<{ readonly node: string; readonly share: number; } | undefined, ghostdb.RingPlan.Death["busiest"]>
  "RingPlan.Evenness.replicas": Gives<number, ghostdb.RingPlan.Evenness["replicas"]>
  "RingPlan.Evenness.smallest": Gives<number, ghostdb.RingPlan.Evenness["smallest"]>
  "RingPlan.Evenness.largest": Gives<number, ghostdb.RingPlan.Evenness["largest"]>
  "RingPlan.Evenness.imbalance": Gives<number, ghostdb.RingPlan.Evenness["imbalance"]>
  "FetchTransport.FetchTransportOptions.fetch": Takes<Pick<ghostdb.FetchTransport.FetchTransportOptions, "fetch">, { readonly fetch?: typeof globalThis.fetch | undefined }>
  "FetchTransport.FetchTransportOptions.concurrency": Takes<Pick<ghostdb.FetchTransport.FetchTransportOptions, "concurrency">, { readonly concurrency?: number | undefined }>
  "FetchTransport.FetchTransportOptions.connect": Takes<Pick<ghostdb.FetchTransport.FetchTransportOptions, "connect">, { readonly connect?: ((address: { readonly hostname: string; readonly port: number; }) => { readonly opened: Promise<unknown>; readonly close: () => Promise<unknown>; }) | undefined }>
  "FetchTransport.FetchTransportOptions.isolatesCallers": Takes<Pick<ghostdb.FetchTransport.FetchTransportOptions, "isolatesCallers">, { readonly isolatesCallers?: boolean | undefined }>
  "FetchTransport.FetchTransportOptions needs no more": Takes<ghostdb.FetchTransport.FetchTransportOptions, Pick<ghostdb.FetchTransport.FetchTransportOptions, never>>
  "HttpClientTransport.HttpClientTransportOptions.concurrency": Takes<Pick<ghostdb.HttpClientTransport.HttpClientTransportOptions, "concurrency">, { readonly concurrency?: number | undefined }>
  "HttpClientTransport.HttpClientTransportOptions needs no more": Takes<ghostdb.HttpClientTransport.HttpClientTransportOptions, Pick<ghostdb.HttpClientTransport.HttpClientTransportOptions, never>>
  "Transport.Body, given": Gives<ghostdb.Transport.JsonText | (() => ghostdb.Transport.JsonText | undefined), ghostdb.Transport.Body>
  "Transport.Body, taken": Takes<ghostdb.Transport.Body, ghostdb.Transport.JsonText | (() => ghostdb.Transport.JsonText | undefined)>
  "Transport.JsonText, given": Gives<string | Uint8Array, ghostdb.Transport.JsonText>
  "Transport.JsonText, taken": Takes<ghostdb.Transport.JsonText, string | Uint8Array>
  "Transport.Reply.status": Gives<number, ghostdb.Transport.Reply["status"]>
  "Transport.Reply.body": Gives<string, ghostdb.Transport.Reply["body"]>
  "Transport.Caller.isWaiting": Gives<boolean, ghostdb.Transport.Caller["isWaiting"]>
  "Transport.TransportSettings, given": Gives<Pick<ghostdb.GhostDBConfig.Settings, "port" | "protocol" | "attemptTimeout" | "connections" | "idleTimeout" | "pipelining" | "headers" | "tls" | "maxReplyBytes">, ghostdb.Transport.TransportSettings>
  "Transport.TransportSettings, taken": Takes<ghostdb.Transport.TransportSettings, Pick<ghostdb.GhostDBConfig.Settings, "port" | "protocol" | "attemptTimeout" | "connections" | "idleTimeout" | "pipelining" | "headers" | "tls" | "maxReplyBytes">>
  "Transport.EarlierRequest.command": Gives<string, ghostdb.Transport.EarlierRequest["command"]>
  "Transport.EarlierRequest.encode": Calls<() => ghostdb.Transport.JsonText, ghostdb.Transport.EarlierRequest["encode"], 0>
  "Transport.Exchange.body": <A, E>() => Calls<() => ghostdb.Transport.JsonText | undefined, ghostdb.Transport.Exchange<A, E>["body"], 0>
  "Transport.Exchange.earlier": <A, E>() => Gives<(ReadonlyArray<ghostdb.Transport.EarlierRequest> | undefined) | undefined, ghostdb.Transport.Exchange<A, E>["earlier"]>
  "Transport.Exchange.onReply": <A, E>() => Calls<(reply: ghostdb.Transport.Reply) => Effect.Effect<A, E>, ghostdb.Transport.Exchange<A, E>["onReply"], 1>
  "Transport.Exchange.onFault": <A, E>() => Calls<(fault: ghostdb.Fault) => Effect.Effect<A, E>, ghostdb.Transport.Exchange<A, E>["onFault"], 1>
  "Transport.Exchanges.size": Gives<number, ghostdb.Transport.Exchanges["size"]>
  "Transport.Exchanges.body": Calls<(index: number) => ghostdb.Transport.JsonText | undefined, ghostdb.Transport.Exchanges["body"], 1>
  "Transport.Exchanges.earlier": Gives<(((index: number) => ReadonlyArray<ghostdb.Transport.EarlierRequest> | undefined) | undefined) | undefined, ghostdb.Transport.Exchanges["earlier"]>
  "Transport.Exchanges.onReply": Calls<(index: number, reply: ghostdb.Transport.Reply) => void, ghostdb.Transport.Exchanges["onReply"], 2>
  "Transport.Exchanges.onFault": Calls<(index: number, fault: ghostdb.Fault) => void, ghostdb.Transport.Exchanges["onFault"], 2>
  "Transport.Connections.isolatesCallers": Gives<(boolean | undefined) | undefined, ghostdb.Transport.Connections["isolatesCallers"]>
  "Transport.Connections.isolatesCallers, taken": Takes<Pick<ghostdb.Transport.Connections, "isolatesCallers">, { readonly isolatesCallers?: boolean | undefined }>
  "Transport.Connections.post": Calls<(node: string, command: string, body: ghostdb.Transport.Body, deadline?: number, options?: { readonly urgent?: boolean; }) => Effect.Effect<ghostdb.Transport.Reply, ghostdb.Fault>, ghostdb.Transport.Connections["post"], 3 | 4 | 5>
  "Transport.Connections.post, taken": Takes<Pick<ghostdb.Transport.Connections, "post">, { readonly post: (node: string, command: string, body: ghostdb.Transport.Body, deadline?: number, options?: { readonly urgent?: boolean; }) => Effect.Effect<ghostdb.Transport.Reply, ghostdb.Fault> }>
  "Transport.Connections.exchange": Gives<((<A, E>(node: string, command: string, exchange: ghostdb.Transport.Exchange<A, E>, deadline: number, caller: ghostdb.Transport.Caller) => Effect.Effect<A, E>) | undefined) | undefined, ghostdb.Transport.Connections["exchange"]>
  "Transport.Connections.exchange, taken": Takes<Pick<ghostdb.Transport.Connections, "exchange">, { readonly exchange?: (<A, E>(node: string, command: string, exchange: ghostdb.Transport.Exchange<A, E>, deadline: number, caller: ghostdb.Transport.Caller) => Effect.Effect<A, E>) | undefined }>
  "Transport.Connections.handlesEarlier": Gives<(boolean | undefined) | undefined, ghostdb.Transport.Connections["handlesEarlier"]>
  "Transport.Connections.handlesEarlier, taken": Takes<Pick<ghostdb.Transport.Connections, "handlesEarlier">, { readonly handlesEarlier?: boolean | undefined }>
  "Transport.Connections.postMany": Gives<(((node: string, command: string, exchanges: ghostdb.Transport.Exchanges, deadline: number) => Effect.Effect<() => void>) | undefined) | undefined, ghostdb.Transport.Connections["postMany"]>
  "Transport.Connections.postMany, taken": Takes<Pick<ghostdb.Transport.Connections, "postMany">, { readonly postMany?: ((node: string, command: string, exchanges: ghostdb.Transport.Exchanges, deadline: number) => Effect.Effect<() => void>) | undefined }>
  "Transport.Connections.replyCount": Gives<(((node: string) => number) | undefined) | undefined, ghostdb.Transport.Connections["replyCount"]>
  "Transport.Connections.replyCount, taken": Takes<Pick<ghostdb.Transport.Connections, "replyCount">, { readonly replyCount?: ((node: string) => number) | undefined }>
  "Transport.Connections.interrupt": Calls<(node: string) => Effect.Effect<void>, ghostdb.Transport.Connections["interrupt"], 1>
  "Transport.Connections.interrupt, taken": Takes<Pick<ghostdb.Transport.Connections, "interrupt">, { readonly interrupt: (node: string) => Effect.Effect<void> }>
  "Transport.Connections.release": Calls<(node: string) => Effect.Effect<void>, ghostdb.Transport.Connections["release"], 1>
  "Transport.Connections.release, taken": Takes<Pick<ghostdb.Transport.Connections, "release">, { readonly release: (node: string) => Effect.Effect<void> }>
  "Transport.Connections needs no more": Takes<ghostdb.Transport.Connections, Pick<ghostdb.Transport.Connections, "post" | "interrupt" | "release">>
  "KeyResult, given": <A>() => Gives<Result.Result<A, ghostdb.NoMoreServers | ghostdb.KeyError>, ghostdb.KeyResult<A>>
  "KeyResult, taken": <A>() => Takes<ghostdb.KeyResult<A>, Result.Result<A, ghostdb.NoMoreServers | ghostdb.KeyError>>
  "GhostDBOptions.port": Takes<Pick<ghostdb.GhostDBOptions, "port">, { readonly port?: number | undefined }>
  "GhostDBOptions.protocol": Takes<Pick<ghostdb.GhostDBOptions, "protocol">, { readonly protocol?: "http" | "https" | undefined }>
  "GhostDBOptions.replicas": Takes<Pick<ghostdb.GhostDBOptions, "replicas">, { readonly replicas?: number | undefined }>
  "GhostDBOptions.retry": Takes<Pick<ghostdb.GhostDBOptions, "retry">, { readonly retry?: Schedule.Schedule<unknown, ghostdb.NodeFailure> | undefined }>
  "GhostDBOptions.revive": Takes<Pick<ghostdb.GhostDBOptions, "revive">, { readonly revive?: Schedule.Schedule<unknown> | undefined }>
  "GhostDBOptions.attemptTimeout": Takes<Pick<ghostdb.GhostDBOptions, "attemptTimeout">, { readonly attemptTimeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "GhostDBOptions.deadline": Takes<Pick<ghostdb.GhostDBOptions, "deadline">, { readonly deadline?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "GhostDBOptions.failureThreshold": Takes<Pick<ghostdb.GhostDBOptions, "failureThreshold">, { readonly failureThreshold?: number | undefined }>
  "GhostDBOptions.connections": Takes<Pick<ghostdb.GhostDBOptions, "connections">, { readonly connections?: number | undefined }>
  "GhostDBOptions.idleTimeout": Takes<Pick<ghostdb.GhostDBOptions, "idleTimeout">, { readonly idleTimeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "GhostDBOptions.pipelining": Takes<Pick<ghostdb.GhostDBOptions, "pipelining">, { readonly pipelining?: number | undefined }>
  "GhostDBOptions.onRevival": Takes<Pick<ghostdb.GhostDBOptions, "onRevival">, { readonly onRevival?: "keep" | "flush" | undefined }>
  "GhostDBOptions.overwrites": Takes<Pick<ghostdb.GhostDBOptions, "overwrites">, { readonly overwrites?: boolean | undefined }>
  "GhostDBOptions.headers": Takes<Pick<ghostdb.GhostDBOptions, "headers">, { readonly headers?: Readonly<Record<string, string | Redacted.Redacted<string>>> | undefined }>
  "GhostDBOptions.tls": Takes<Pick<ghostdb.GhostDBOptions, "tls">, { readonly tls?: ghostdb.TlsOptions | undefined }>
  "GhostDBOptions.maxRequestBytes": Takes<Pick<ghostdb.GhostDBOptions, "maxRequestBytes">, { readonly maxRequestBytes?: number | undefined }>
  "GhostDBOptions.maxReplyBytes": Takes<Pick<ghostdb.GhostDBOptions, "maxReplyBytes">, { readonly maxReplyBytes?: number | undefined }>
  "GhostDBOptions.dialect": Takes<Pick<ghostdb.GhostDBOptions, "dialect">, { readonly dialect?: ghostdb.Dialect | "auto" | undefined }>
  "GhostDBOptions.readFrom": Takes<Pick<ghostdb.GhostDBOptions, "readFrom">, { readonly readFrom?: "leaderPreferred" | "leader" | "any" | undefined }>
  "GhostDBOptions.leaderLease": Takes<Pick<ghostdb.GhostDBOptions, "leaderLease">, { readonly leaderLease?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "GhostDBOptions.failover": Takes<Pick<ghostdb.GhostDBOptions, "failover">, { readonly failover?: "standIn" | "whenDown" | "none" | undefined }>
  "GhostDBOptions.pollInterval": Takes<Pick<ghostdb.GhostDBOptions, "pollInterval">, { readonly pollInterval?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "GhostDBOptions.nodesTimeout": Takes<Pick<ghostdb.GhostDBOptions, "nodesTimeout">, { readonly nodesTimeout?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "GhostDBOptions.election": Takes<Pick<ghostdb.GhostDBOptions, "election">, { readonly election?: Schedule.Schedule<unknown> | undefined }>
  "GhostDBOptions.metrics": Takes<Pick<ghostdb.GhostDBOptions, "metrics">, { readonly metrics?: boolean | undefined }>
  "GhostDBOptions.spans": Takes<Pick<ghostdb.GhostDBOptions, "spans">, { readonly spans?: "auto" | "always" | "never" | undefined }>
  "GhostDBOptions.keysInSpans": Takes<Pick<ghostdb.GhostDBOptions, "keysInSpans">, { readonly keysInSpans?: boolean | undefined }>
  "GhostDBOptions.failOpen": Takes<Pick<ghostdb.GhostDBOptions, "failOpen">, { readonly failOpen?: boolean | undefined }>
  "GhostDBOptions needs no more": Takes<ghostdb.GhostDBOptions, Pick<ghostdb.GhostDBOptions, never>>
  "TlsOptions.ca": Takes<Pick<ghostdb.TlsOptions, "ca">, { readonly ca?: string | ReadonlyArray<string> | undefined }>
  "TlsOptions.cert": Takes<Pick<ghostdb.TlsOptions, "cert">, { readonly cert?: string | undefined }>
  "TlsOptions.key": Takes<Pick<ghostdb.TlsOptions, "key">, { readonly key?: Redacted.Redacted<string> | undefined }>
  "TlsOptions.servername": Takes<Pick<ghostdb.TlsOptions, "servername">, { readonly servername?: string | undefined }>
  "TlsOptions.rejectUnauthorized": Takes<Pick<ghostdb.TlsOptions, "rejectUnauthorized">, { readonly rejectUnauthorized?: boolean | undefined }>
  "TlsOptions needs no more": Takes<ghostdb.TlsOptions, Pick<ghostdb.TlsOptions, never>>
  "GhostDBConfig.Settings.port": Takes<Pick<ghostdb.GhostDBConfig.Settings, "port">, { readonly port: number }>
  "GhostDBConfig.Settings.protocol": Takes<Pick<ghostdb.GhostDBConfig.Settings, "protocol">, { readonly protocol: "http" | "https" }>
  "GhostDBConfig.Settings.replicas": Takes<Pick<ghostdb.GhostDBConfig.Settings, "replicas">, { readonly replicas: number }>
  "GhostDBConfig.Settings.retry": Takes<Pick<ghostdb.GhostDBConfig.Settings, "retry">, { readonly retry: Schedule.Schedule<unknown, ghostdb.NodeFailure> }>
  "GhostDBConfig.Settings.revive": Takes<Pick<ghostdb.GhostDBConfig.Settings, "revive">, { readonly revive: Schedule.Schedule<unknown> }>
  "GhostDBConfig.Settings.attemptTimeout": Takes<Pick<ghostdb.GhostDBConfig.Settings, "attemptTimeout">, { readonly attemptTimeout: number }>
  "GhostDBConfig.Settings.deadline": Takes<Pick<ghostdb.GhostDBConfig.Settings, "deadline">, { readonly deadline: number }>
  "GhostDBConfig.Settings.failureThreshold": Takes<Pick<ghostdb.GhostDBConfig.Settings, "failureThreshold">, { readonly failureThreshold: number }>
  "GhostDBConfig.Settings.connections": Takes<Pick<ghostdb.GhostDBConfig.Settings, "connections">, { readonly connections: number }>
  "GhostDBConfig.Settings.idleTimeout": Takes<Pick<ghostdb.GhostDBConfig.Settings, "idleTimeout">, { readonly idleTimeout: number }>
  "GhostDBConfig.Settings.pipelining": Takes<Pick<ghostdb.GhostDBConfig.Settings, "pipelining">, { readonly pipelining: number }>
  "GhostDBConfig.Settings.onRevival": Takes<Pick<ghostdb.GhostDBConfig.Settings, "onRevival">, { readonly onRevival: "keep" | "flush" }>
  "GhostDBConfig.Settings.overwrites": Takes<Pick<ghostdb.GhostDBConfig.Settings, "overwrites">, { readonly overwrites: boolean }>
  "GhostDBConfig.Settings.headers": Takes<Pick<ghostdb.GhostDBConfig.Settings, "headers">, { readonly headers: (Readonly<Record<string, Redacted.Redacted<string>>>) }>
  "GhostDBConfig.Settings.tls": Takes<Pick<ghostdb.GhostDBConfig.Settings, "tls">, { readonly tls: ghostdb.TlsOptions }>
  "GhostDBConfig.Settings.maxRequestBytes": Takes<Pick<ghostdb.GhostDBConfig.Settings, "maxRequestBytes">, { readonly maxRequestBytes: number }>
  "GhostDBConfig.Settings.maxReplyBytes": Takes<Pick<ghostdb.GhostDBConfig.Settings, "maxReplyBytes">, { readonly maxReplyBytes: number }>
  "GhostDBConfig.Settings.dialect": Takes<Pick<ghostdb.GhostDBConfig.Settings, "dialect">, { readonly dialect: ghostdb.Dialect | "auto" }>
  "GhostDBConfig.Settings.readFrom": Takes<Pick<ghostdb.GhostDBConfig.Settings, "readFrom">, { readonly readFrom: "leaderPreferred" | "leader" | "any" }>
  "GhostDBConfig.Settings.leaderLease": Takes<Pick<ghostdb.GhostDBConfig.Settings, "leaderLease">, { readonly leaderLease: number }>
  "GhostDBConfig.Settings.failover": Takes<Pick<ghostdb.GhostDBConfig.Settings, "failover">, { readonly failover: "standIn" | "whenDown" | "none" }>
  "GhostDBConfig.Settings.pollInterval": Takes<Pick<ghostdb.GhostDBConfig.Settings, "pollInterval">, { readonly pollInterval: number }>
  "GhostDBConfig.Settings.nodesTimeout": Takes<Pick<ghostdb.GhostDBConfig.Settings, "nodesTimeout">, { readonly nodesTimeout: number }>
  "GhostDBConfig.Settings.election": Takes<Pick<ghostdb.GhostDBConfig.Settings, "election">, { readonly election: Schedule.Schedule<unknown> }>
  "GhostDBConfig.Settings.metrics": Takes<Pick<ghostdb.GhostDBConfig.Settings, "metrics">, { readonly metrics: boolean }>
  "GhostDBConfig.Settings.spans": Takes<Pick<ghostdb.GhostDBConfig.Settings, "spans">, { readonly spans: "auto" | "always" | "never" }>
  "GhostDBConfig.Settings.keysInSpans": Takes<Pick<ghostdb.GhostDBConfig.Settings, "keysInSpans">, { readonly keysInSpans: boolean }>
  "GhostDBConfig.Settings.failOpen": Takes<Pick<ghostdb.GhostDBConfig.Settings, "failOpen">, { readonly failOpen: boolean }>
  "Fault, given": Gives<Omit<ghostdb.NodeFailure, "node">, ghostdb.Fault>
  "Fault, taken": Takes<ghostdb.Fault, Omit<ghostdb.NodeFailure, "node">>
  "DataCommands.get": Calls<(key: string) => Effect.Effect<Option.Option<ghostdb.Json>, ghostdb.NoMoreServers | ghostdb.KeyError>, ghostdb.DataCommands["get"], 1>
  "DataCommands.get, taken": Takes<Pick<ghostdb.DataCommands, "get">, { readonly get: (key: string) => Effect.Effect<Option.Option<ghostdb.Json>, ghostdb.NoMoreServers | ghostdb.KeyError> }>
  "DataCommands.put": Calls<<A>(key: string, value: ghostdb.Storable<A>, ttl?: ghostdb.Ttl) => Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError>, ghostdb.DataCommands["put"], 2 | 3>
  "DataCommands.put, taken": Takes<Pick<ghostdb.DataCommands, "put">, { readonly put: <A>(key: string, value: ghostdb.Storable<A>, ttl?: ghostdb.Ttl) => Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError> }>
  "DataCommands.add": Calls<<A>(key: string, value: ghostdb.Storable<A>, ttl?: ghostdb.Ttl) => Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError>, ghostdb.DataCommands["add"], 2 | 3>
  "DataCommands.add, taken": Takes<Pick<ghostdb.DataCommands, "add">, { readonly add: <A>(key: string, value: ghostdb.Storable<A>, ttl?: ghostdb.Ttl) => Effect.Effect<ghostdb.StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError> }>
  "DataCommands.delete": Calls<(key: string) => Effect.Effect<ghostdb.DeleteResult, ghostdb.NoMoreServers | ghostdb.KeyError>, ghostdb.DataCommands["delete"], 1>
  "DataCommands.delete, taken": Takes<Pick<ghostdb.DataCommands, "delete">, { readonly delete: (key: string) => Effect.Effect<ghostdb.DeleteResult, ghostdb.NoMoreServers | ghostdb.KeyError> }>
  "DataCommands needs no more": Takes<ghostdb.DataCommands, Pick<ghostdb.DataCommands, "get" | "put" | "add" | "delete">>
  "DeleteResult, given": Gives<"REMOVED" | "NOT_FOUND", ghostdb.DeleteResult>
  "DeleteResult, taken": Takes<ghostdb.DeleteResult, "REMOVED" | "NOT_FOUND">
  "FlushResult, given": Gives<"FLUSHED" | "ERR_FLUSH", ghostdb.FlushResult>
  "FlushResult, taken": Takes<ghostdb.FlushResult, "FLUSHED" | "ERR_FLUSH">
  "GhostDBService.flush": Gives<Effect.Effect<ghostdb.FlushResult, ghostdb.NoMoreServers>, ghostdb.GhostDBService["flush"]>
  "GhostDBService.flush, taken": Takes<Pick<ghostdb.GhostDBService, "flush">, { readonly flush: Effect.Effect<ghostdb.FlushResult, ghostdb.NoMoreServers> }>
  "GhostDBService.ping": Gives<Effect.Effect<ReadonlyArray<string>>, ghostdb.GhostDBService["ping"]>
  "GhostDBService.ping, taken": Takes<Pick<ghostdb.GhostDBService, "ping">, { readonly ping: Effect.Effect<ReadonlyArray<string>> }>
  "GhostDBService.nodeSize": Calls<(node: string) => Effect.Effect<Option.Option<number>, ghostdb.NoMoreServers>, ghostdb.GhostDBService["nodeSize"], 1>
  "GhostDBService.nodeSize, taken": Takes<Pick<ghostdb.GhostDBService, "nodeSize">, { readonly nodeSize: (node: string) => Effect.Effect<Option.Option<number>, ghostdb.NoMoreServers> }>
  "GhostDBService.leader": Gives<Effect.Effect<Option.Option<string>>, ghostdb.GhostDBService["leader"]>
  "GhostDBService.leader, taken": Takes<Pick<ghostdb.GhostDBService, "leader">, { readonly leader: Effect.Effect<Option.Option<string>> }>
  "GhostDBService.getSnitchMetrics": Gives<Effect.Effect<ghostdb.Metrics<ghostdb.SnitchMetrics>, ghostdb.NoMoreServers>, ghostdb.GhostDBService["getSnitchMetrics"]>
  "GhostDBService.getSnitchMetrics, taken": Takes<Pick<ghostdb.GhostDBService, "getSnitchMetrics">, { readonly getSnitchMetrics: Effect.Effect<ghostdb.Metrics<ghostdb.SnitchMetrics>, ghostdb.NoMoreServers> }>
  "GhostDBService.getWatchdogMetrics": Gives<Effect.Effect<ghostdb.Metrics<ghostdb.WatchdogMetrics>, ghostdb.NoMoreServers>, ghostdb.GhostDBService["getWatchdogMetrics"]>
  "GhostDBService.getWatchdogMetrics, taken": Takes<Pick<ghostdb.GhostDBService, "getWatchdogMetrics">, { readonly getWatchdogMetrics: Effect.Effect<ghostdb.Metrics<ghostdb.WatchdogMetrics>, ghostdb.NoMoreServers> }>
  "GhostDBService.topology": Gives<Stream.Stream<ghostdb.Topology>, ghostdb.GhostDBService["topology"]>
  "GhostDBService.topology, taken": Takes<Pick<ghostdb.GhostDBService, "topology">, { readonly topology: Stream.Stream<ghostdb.Topology> }>
  "GhostDBService.ring": Gives<(Effect.Effect<ghostdb.Ring.Ring> | undefined) | undefined, ghostdb.GhostDBService["ring"]>
  "GhostDBService.ring, taken": Takes<Pick<ghostdb.GhostDBService, "ring">, { readonly ring?: Effect.Effect<ghostdb.Ring.Ring> | undefined }>
  "GhostDBService needs no more": Takes<ghostdb.GhostDBService, Pick<ghostdb.GhostDBService, "flush" | "ping" | "nodeSize" | "leader" | "getSnitchMetrics" | "getWatchdogMetrics" | "topology"> & ghostdb.DataCommands>
  "StoreResult, given": Gives<"STORED" | "NOT_STORED", ghostdb.StoreResult>
  "StoreResult, taken": Takes<ghostdb.StoreResult, "STORED" | "NOT_STORED">
  "Json, given": Gives<null | string | number | boolean | ReadonlyArray<ghostdb.Json> | { readonly [key: string]: ghostdb.Json; }, ghostdb.Json>
  "Json, taken": Takes<ghostdb.Json, null | string | number | boolean | ReadonlyArray<ghostdb.Json> | { readonly [key: string]: ghostdb.Json; }>
  "Metrics.metrics": <Row>() => Gives<ReadonlyArray<{ readonly node: string; readonly data: ReadonlyArray<Row>; }>, ghostdb.Metrics<Row>["metrics"]>
  "DeadNode.node": Gives<string, ghostdb.DeadNode["node"]>
  "DeadNode.failure": Gives<ghostdb.NodeFailure, ghostdb.DeadNode["failure"]>
  "DeadNode.since": Gives<DateTime.Utc, ghostdb.DeadNode["since"]>
  "LiveNode.node": Gives<string, ghostdb.LiveNode["node"]>
  "LiveNode.dialect": Gives<Option.Option<ghostdb.Dialect>, ghostdb.LiveNode["dialect"]>
  "LiveNode.since": Gives<DateTime.Utc, ghostdb.LiveNode["since"]>
  "Placement, given": Gives<"ring" | "replicated" | "mixed", ghostdb.Placement>
  "Topology.live": Gives<ReadonlyArray<ghostdb.LiveNode>, ghostdb.Topology["live"]>
  "Topology.dead": Gives<ReadonlyArray<ghostdb.DeadNode>, ghostdb.Topology["dead"]>
  "Topology.placement": Gives<ghostdb.Placement, ghostdb.Topology["placement"]>
  "Topology.leader": Gives<Option.Option<string>, ghostdb.Topology["leader"]>
  "DurationLike, given": Gives<Duration.Duration | ghostdb.DurationText | (Exclude<Duration.Input, Duration.Duration | string | number>), ghostdb.DurationLike>
  "DurationLike, taken": Takes<ghostdb.DurationLike, Duration.Duration | ghostdb.DurationText | (Exclude<Duration.Input, Duration.Duration | string | number>)>
  "DurationText, given": Gives<`${number} nano` | `${number} nanos` | `${number} micro` | `${number} micros` | `${number} milli` | `${number} millis` | `${number} second` | `${number} seconds` | `${number} minute` | `${number} minutes` | `${number} hour` | `${number} hours` | `${number} day` | `${number} days` | `${number} week` | `${number} weeks` | "Infinity" | "-Infinity", ghostdb.DurationText>
  "DurationText, taken": Takes<ghostdb.DurationText, `${number} nano` | `${number} nanos` | `${number} micro` | `${number} micros` | `${number} milli` | `${number} millis` | `${number} second` | `${number} seconds` | `${number} minute` | `${number} minutes` | `${number} hour` | `${number} hours` | `${number} day` | `${number} days` | `${number} week` | `${number} weeks` | "Infinity" | "-Infinity">
  "ShortText, given": Gives<`${number}ms` | `${number}s` | `${number}m` | `${number}h` | `${number}d`, ghostdb.ShortText>
  "ShortText, taken": Takes<ghostdb.ShortText, `${number}ms` | `${number}s` | `${number}m` | `${number}h` | `${number}d`>
  "Ttl, given": Gives<number | ghostdb.DurationLike, ghostdb.Ttl>
  "Ttl, taken": Takes<ghostdb.Ttl, number | ghostdb.DurationLike>
  "Ring.Ring.replicas": Gives<number, ghostdb.Ring.Ring["replicas"]>
  "CacheEvent.type": Takes<Pick<ghostdb.CacheEvent, "type">, { readonly type: "Hit" | "Stale" | "NegativeHit" | "Miss" | "Shared" | "Stored" | "NotStored" | "Refreshed" | "RefreshFailed" | "TimedOut" | "Outage" }>
  "CacheEvent.key": Gives<string, ghostdb.CacheEvent["key"]>
  "CacheEvent.store": Gives<string, ghostdb.CacheEvent["store"]>
  "CacheEvent.at": Gives<number, ghostdb.CacheEvent["at"]>
  "CacheEvent.saved": Gives<(number | undefined) | undefined, ghostdb.CacheEvent["saved"]>
  "CacheEvent.took": Gives<(number | undefined) | undefined, ghostdb.CacheEvent["took"]>
  "CacheEvent.isUnchanged": Gives<(boolean | undefined) | undefined, ghostdb.CacheEvent["isUnchanged"]>
  "ClientMetrics.Operation, taken": Takes<ghostdb.ClientMetrics.Operation, "flush" | "nodeSize" | "getSnitchMetrics" | "getWatchdogMetrics" | "get" | "put" | "add" | "delete" | "count">
  "ClientMetrics.StoreMetrics, given": Gives<Readonly<Record<"hits" | "misses" | "loads" | "loadTime" | "timeSaved" | "reloads" | "unchanged" | "audited" | "outdated", Metric.Counter<number>>>, ghostdb.ClientMetrics.StoreMetrics>
  "Gateway.GatewayOptions.token": Takes<Pick<ghostdb.Gateway.GatewayOptions, "token">, { readonly token?: string | ReadonlyArray<string> | undefined }>
  "Gateway.GatewayOptions.healthOfStore": Takes<Pick<ghostdb.Gateway.GatewayOptions, "healthOfStore">, { readonly healthOfStore?: boolean | undefined }>
  "Gateway.GatewayOptions needs no more": Takes<ghostdb.Gateway.GatewayOptions, Pick<ghostdb.Gateway.GatewayOptions, never> & Pick<ghostdb.NodeServer.NodeServerOptions, "host" | "port" | "tls">>
  "Gateway.Gateway.address": Gives<string, ghostdb.Gateway.Gateway["address"]>
  "Gateway.Gateway.port": Gives<number, ghostdb.Gateway.Gateway["port"]>
  "BoundStore, taken": <A, K = string, E = never, R = never, W extends ghostdb.Written = ghostdb.Written>() => Takes<ghostdb.BoundStore<A, K, E, R, W>, ghostdb.StoreOf<never, A, never, R, "exact", E, W, K, never, never>>
  "Memoized, given": <P extends ReadonlyArray<unknown>, A, E = never, R = never, G = E>() => Gives<ghostdb.CachedFunction<ghostdb.GhostDB, P, A, E, R, G>, ghostdb.Memoized<P, A, E, R, G>>
  "Memoized, taken": <P extends ReadonlyArray<unknown>, A, E = never, R = never, G = E>() => Takes<ghostdb.Memoized<P, A, E, R, G>, ghostdb.CachedFunction<ghostdb.GhostDB, P, A, E, R, G>>
  "NamedStore, given": <A, K = string, E = never, R = never, W extends ghostdb.Written = ghostdb.Written>() => Gives<ghostdb.Store<A, never, R, "exact", E, W, K, never, never>, ghostdb.NamedStore<A, K, E, R, W>>
  "NamedStore, taken": <A, K = string, E = never, R = never, W extends ghostdb.Written = ghostdb.Written>() => Takes<ghostdb.NamedStore<A, K, E, R, W>, ghostdb.Store<A, never, R, "exact", E, W, K, never, never>>
  "MemoryOptions.maxBytes": Takes<Pick<ghostdb.MemoryOptions, "maxBytes">, { readonly maxBytes?: number | undefined }>
  "MemoryOptions needs no more": Takes<ghostdb.MemoryOptions, Pick<ghostdb.MemoryOptions, never>>
  "InjectedFault.heal": Gives<Effect.Effect<void>, ghostdb.InjectedFault["heal"]>
  "InjectOptions.command": Takes<Pick<ghostdb.InjectOptions, "command">, { readonly command?: ghostdb.CacheNode.NodeCommand | ReadonlyArray<ghostdb.CacheNode.NodeCommand> | undefined }>
  "InjectOptions.times": Takes<Pick<ghostdb.InjectOptions, "times">, { readonly times?: number | undefined }>
  "InjectOptions needs no more": Takes<ghostdb.InjectOptions, Pick<ghostdb.InjectOptions, never>>
  "NodeFault, taken": Takes<ghostdb.NodeFault, "refuse" | "hang" | "reset" | "loseReply" | "resetReply" | { readonly reply: string; readonly status?: number | undefined; } | { readonly latency: ghostdb.DurationLike; }>
  "TestClusterOptions.nodes": Takes<Pick<ghostdb.TestClusterOptions, "nodes">, { readonly nodes?: number | ReadonlyArray<string> | undefined }>
  "TestClusterOptions.client": Takes<Pick<ghostdb.TestClusterOptions, "client">, { readonly client?: ghostdb.GhostDBOptions | undefined }>
  "TestClusterOptions needs no more": Takes<ghostdb.TestClusterOptions, Pick<ghostdb.TestClusterOptions, never> & Omit<ghostdb.CacheNode.CacheNodeOptions, "raftGroup" | "raftHost"> & ghostdb.RaftGroup.RaftGroupOptions>
  "TestClusterService.nodes": Gives<ReadonlyArray<string>, ghostdb.TestClusterService["nodes"]>
  "TestClusterService.stop": Calls<(node: string) => Effect.Effect<void>, ghostdb.TestClusterService["stop"], 1>
  "TestClusterService.start": Calls<(node: string, options?: { readonly keep?: boolean | undefined; readonly dialect?: ghostdb.Dialect | undefined; }) => Effect.Effect<void>, ghostdb.TestClusterService["start"], 1 | 2>
  "TestClusterService.inject": Calls<(node: string, fault: ghostdb.NodeFault, options?: ghostdb.InjectOptions) => Effect.Effect<ghostdb.InjectedFault>, ghostdb.TestClusterService["inject"], 2 | 3>
  "TestClusterService.injectScoped": Calls<(node: string, fault: ghostdb.NodeFault, options?: ghostdb.InjectOptions) => Effect.Effect<void, never, Scope.Scope>, ghostdb.TestClusterService["injectScoped"], 2 | 3>
  "TestClusterService.heal": Calls<(node?: string) => Effect.Effect<void>, ghostdb.TestClusterService["heal"], 0 | 1>
  "TestClusterService.cut": Calls<(from: string, to: string) => Effect.Effect<void>, ghostdb.TestClusterService["cut"], 2>
  "TestClusterService.partition": Calls<(nodes: ReadonlyArray<string>) => Effect.Effect<void>, ghostdb.TestClusterService["partition"], 1>
  "TestClusterService.bootstrap": Calls<(node: string, duration: ghostdb.DurationLike) => Effect.Effect<void>, ghostdb.TestClusterService["bootstrap"], 2>
  "TestClusterService.lag": Calls<(node: string, delay: ghostdb.DurationLike) => Effect.Effect<void>, ghostdb.TestClusterService["lag"], 2>
  "TestClusterService.node": Calls<(node: string) => Effect.Effect<ghostdb.CacheNode.CacheNode>, ghostdb.TestClusterService["node"], 1>
  "TestClusterService.leader": Gives<Effect.Effect<Option.Option<string>>, ghostdb.TestClusterService["leader"]>
  "TestClusterService.stepDown": Gives<Effect.Effect<void>, ghostdb.TestClusterService["stepDown"]>
  "TestClusterService.client": Calls<(options?: ghostdb.GhostDBOptions) => Effect.Effect<ghostdb.GhostDBService, never, Scope.Scope>, ghostdb.TestClusterService["client"], 0 | 1>
  "Invalidation, given": Gives<{ readonly _tag: "Keys"; readonly keys: ReadonlyArray<string>; readonly from?: string | undefined; } | { readonly _tag: "Tags"; readonly tags: ReadonlyArray<string>; readonly from?: string | undefined; } | { readonly _tag: "All"; readonly from?: string | undefined; readonly silent?: boolean | undefined; }, ghostdb.Invalidation>
  "Invalidation, taken": Takes<ghostdb.Invalidation, { readonly _tag: "Keys"; readonly keys: ReadonlyArray<string>; readonly from?: string | undefined; } | { readonly _tag: "Tags"; readonly tags: ReadonlyArray<string>; readonly from?: string | undefined; } | { readonly _tag: "All"; readonly from?: string | undefined; readonly silent?: boolean | undefined; }>
  "Invalidations.Invalidations.publish": Calls<(invalidation: ghostdb.Invalidation) => Effect.Effect<void>, ghostdb.Invalidations.Invalidations["publish"], 1>
  "Invalidations.Invalidations.publish, taken": Takes<Pick<ghostdb.Invalidations.Invalidations, "publish">, { readonly publish: (invalidation: ghostdb.Invalidation) => Effect.Effect<void> }>
  "Invalidations.Invalidations.stream": Gives<Stream.Stream<ghostdb.Invalidation>, ghostdb.Invalidations.Invalidations["stream"]>
  "Invalidations.Invalidations.stream, taken": Takes<Pick<ghostdb.Invalidations.Invalidations, "stream">, { readonly stream: Stream.Stream<ghostdb.Invalidation> }>
  "Invalidations.Invalidations needs no more": Takes<ghostdb.Invalidations.Invalidations, Pick<ghostdb.Invalidations.Invalidations, "publish" | "stream">>
  "ConsistentNearCacheOptions.consistent": Takes<Pick<ghostdb.ConsistentNearCacheOptions, "consistent">, { readonly consistent: true }>
  "ConsistentNearCacheOptions.ttl": Takes<Pick<ghostdb.ConsistentNearCacheOptions, "ttl">, { readonly ttl?: ghostdb.Ttl | ghostdb.ShortText | undefined }>
  "ConsistentNearCacheOptions needs no more": Takes<ghostdb.ConsistentNearCacheOptions, Pick<ghostdb.ConsistentNearCacheOptions, "consistent"> & Omit<ghostdb.NearCacheLayerOptions, "consistent" | "ttl">>
  "NearCacheLayerOptions.invalidations": Takes<Pick<ghostdb.NearCacheLayerOptions, "invalidations">, { readonly invalidations?: ghostdb.Invalidations.Invalidations | Effect.Effect<ghostdb.Invalidations.Invalidations, never, ghostdb.GhostDB | Scope.Scope> | undefined }>
  "NearCacheLayerOptions needs no more": Takes<ghostdb.NearCacheLayerOptions, Pick<ghostdb.NearCacheLayerOptions, never> & Omit<ghostdb.NearCacheOptions, "invalidations">>
  "NearCacheOptions.capacity": Takes<Pick<ghostdb.NearCacheOptions, "capacity">, { readonly capacity: number }>
  "NearCacheOptions.maxBytes": Takes<Pick<ghostdb.NearCacheOptions, "maxBytes">, { readonly maxBytes?: number | undefined }>
  "NearCacheOptions.ttl": Takes<Pick<ghostdb.NearCacheOptions, "ttl">, { readonly ttl: ghostdb.Ttl | ghostdb.ShortText }>
  "NearCacheOptions.absenceTtl": Takes<Pick<ghostdb.NearCacheOptions, "absenceTtl">, { readonly absenceTtl?: ghostdb.Ttl | ghostdb.ShortText | undefined }>
  "NearCacheOptions.shareValues": Takes<Pick<ghostdb.NearCacheOptions, "shareValues">, { readonly shareValues?: boolean | undefined }>
  "NearCacheOptions.consistent": Takes<Pick<ghostdb.NearCacheOptions, "consistent">, { readonly consistent?: boolean | undefined }>
  "NearCacheOptions.invalidations": Takes<Pick<ghostdb.NearCacheOptions, "invalidations">, { readonly invalidations?: ghostdb.Invalidations.Invalidations | undefined }>
  "NearCacheOptions needs no more": Takes<ghostdb.NearCacheOptions, Pick<ghostdb.NearCacheOptions, "capacity" | "ttl">>
  "NearCacheService.stats": Gives<Effect.Effect<ghostdb.NearCacheStats>, ghostdb.NearCacheService["stats"]>
  "NearCacheService.bytes": Gives<Effect.Effect<number>, ghostdb.NearCacheService["bytes"]>
  "NearCacheService.clear": Gives<Effect.Effect<void>, ghostdb.NearCacheService["clear"]>
  "NearCacheStats.hits": Gives<number, ghostdb.NearCacheStats["hits"]>
  "NearCacheStats.misses": Gives<number, ghostdb.NearCacheStats["misses"]>
  "NearCacheStats.size": Gives<number, ghostdb.NearCacheStats["size"]>
  "NearCacheStats.confirmations": Gives<(number | undefined) | undefined, ghostdb.NearCacheStats["confirmations"]>
  "CacheNode.CommandCounts, given": Gives<{ readonly [Command in ghostdb.CacheNode.NodeCommand | "unknown"]: number; }, ghostdb.CacheNode.CommandCounts>
  "CacheNode.NodeCommand, taken": Takes<ghostdb.CacheNode.NodeCommand, "flush" | "ping" | "nodeSize" | "get" | "put" | "add" | "delete" | "systemMetrics" | "applicationMetrics" | "getLeader">
  "CacheNode.NodeReply.status": Gives<number, ghostdb.CacheNode.NodeReply["status"]>
  "CacheNode.NodeReply.contentType": Gives<string | undefined, ghostdb.CacheNode.NodeReply["contentType"]>
  "CacheNode.NodeReply.body": Gives<string, ghostdb.CacheNode.NodeReply["body"]>
  "CacheNode.CacheNodeOptions.dialect": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "dialect">, { readonly dialect?: ghostdb.Dialect | undefined }>
  "CacheNode.CacheNodeOptions.keyspaceSize": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "keyspaceSize">, { readonly keyspaceSize?: number | undefined }>
  "CacheNode.CacheNodeOptions.maxMemory": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "maxMemory">, { readonly maxMemory?: number | undefined }>
  "CacheNode.CacheNodeOptions.metricsInterval": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "metricsInterval">, { readonly metricsInterval?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "CacheNode.CacheNodeOptions.metricsHistory": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "metricsHistory">, { readonly metricsHistory?: number | undefined }>
  "CacheNode.CacheNodeOptions.emulateQuirks": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "emulateQuirks">, { readonly emulateQuirks?: boolean | undefined }>
  "CacheNode.CacheNodeOptions.crawlerInterval": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "crawlerInterval">, { readonly crawlerInterval?: ghostdb.DurationLike | undefined }>
  "CacheNode.CacheNodeOptions.raftGroup": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "raftGroup">, { readonly raftGroup?: ghostdb.RaftGroup.RaftGroup | undefined }>
  "CacheNode.CacheNodeOptions.raftHost": Takes<Pick<ghostdb.CacheNode.CacheNodeOptions, "raftHost">, { readonly raftHost?: string | undefined }>
  "CacheNode.CacheNodeOptions needs no more": Takes<ghostdb.CacheNode.CacheNodeOptions, Pick<ghostdb.CacheNode.CacheNodeOptions, never>>
  "CacheNode.CacheEntry.key": Gives<string, ghostdb.CacheNode.CacheEntry["key"]>
  "CacheNode.CacheEntry.value": Gives<string, ghostdb.CacheNode.CacheEntry["value"]>
  "CacheNode.CacheEntry.expiresAt": Gives<number, ghostdb.CacheNode.CacheEntry["expiresAt"]>
  "CacheNode.CacheNode.dialect": Gives<ghostdb.Dialect, ghostdb.CacheNode.CacheNode["dialect"]>
  "CacheNode.CacheNode.raftAddress": Gives<string | undefined, ghostdb.CacheNode.CacheNode["raftAddress"]>
  "CacheNode.CacheNode.handle": Calls<(command: string, body: string) => Effect.Effect<ghostdb.CacheNode.NodeReply>, ghostdb.CacheNode.CacheNode["handle"], 2>
  "CacheNode.CacheNode.entries": Gives<Effect.Effect<ReadonlyArray<ghostdb.CacheNode.CacheEntry>>, ghostdb.CacheNode.CacheNode["entries"]>
  "CacheNode.CacheNode.size": Gives<Effect.Effect<number>, ghostdb.CacheNode.CacheNode["size"]>
  "CacheNode.CacheNode.commandCounts": Gives<Effect.Effect<ghostdb.CacheNode.CommandCounts>, ghostdb.CacheNode.CacheNode["commandCounts"]>
  "CacheNode.CacheNode.isLeader": Gives<Effect.Effect<boolean>, ghostdb.CacheNode.CacheNode["isLeader"]>
  "CacheNode.CacheNode.clear": Gives<Effect.Effect<void>, ghostdb.CacheNode.CacheNode["clear"]>
  "CacheNode.CacheNode.reset": Gives<Effect.Effect<void>, ghostdb.CacheNode.CacheNode["reset"]>
  "CacheNode.CacheNode.stop": Gives<Effect.Effect<void>, ghostdb.CacheNode.CacheNode["stop"]>
  "CacheNode.CacheNode.start": Calls<(options?: { readonly keep?: boolean | undefined; }) => Effect.Effect<void>, ghostdb.CacheNode.CacheNode["start"], 0 | 1>
  "CacheNode.CacheNode.leave": Gives<Effect.Effect<void>, ghostdb.CacheNode.CacheNode["leave"]>
  "NodeServer.NodeServerOptions.host": Takes<Pick<ghostdb.NodeServer.NodeServerOptions, "host">, { readonly host?: string | undefined }>
  "NodeServer.NodeServerOptions.port": Takes<Pick<ghostdb.NodeServer.NodeServerOptions, "port">, { readonly port?: number | undefined }>
  "NodeServer.NodeServerOptions.tls": Takes<Pick<ghostdb.NodeServer.NodeServerOptions, "tls">, { readonly tls?: ghostdb.NodeServer.NodeServerTls | undefined }>
  "NodeServer.NodeServerOptions needs no more": Takes<ghostdb.NodeServer.NodeServerOptions, Pick<ghostdb.NodeServer.NodeServerOptions, never> & ghostdb.CacheNode.CacheNodeOptions>
  "NodeServer.NodeServerTls.cert": Takes<Pick<ghostdb.NodeServer.NodeServerTls, "cert">, { readonly cert: string | Uint8Array }>
  "NodeServer.NodeServerTls.key": Takes<Pick<ghostdb.NodeServer.NodeServerTls, "key">, { readonly key: string | Uint8Array }>
  "NodeServer.NodeServerTls.ca": Takes<Pick<ghostdb.NodeServer.NodeServerTls, "ca">, { readonly ca?: string | Uint8Array | undefined }>
  "NodeServer.NodeServerTls needs no more": Takes<ghostdb.NodeServer.NodeServerTls, Pick<ghostdb.NodeServer.NodeServerTls, "cert" | "key">>
  "NodeServer.NodeServer.address": Gives<string, ghostdb.NodeServer.NodeServer["address"]>
  "NodeServer.NodeServer.port": Gives<number, ghostdb.NodeServer.NodeServer["port"]>
  "NodeServer.NodeServer.node": Gives<ghostdb.CacheNode.CacheNode, ghostdb.NodeServer.NodeServer["node"]>
  "NodeServer.NodeServer.stop": Gives<Effect.Effect<void>, ghostdb.NodeServer.NodeServer["stop"]>
  "NodeServer.NodeServer.start": Calls<(options?: { readonly keep?: boolean | undefined; }) => Effect.Effect<void, ghostdb.NodeServer.ServeError>, ghostdb.NodeServer.NodeServer["start"], 0 | 1>
  "NodeServer.NodeServerClusterOptions.nodes": Takes<Pick<ghostdb.NodeServer.NodeServerClusterOptions, "nodes">, { readonly nodes?: number | undefined }>
  "NodeServer.NodeServerClusterOptions.port": Takes<Pick<ghostdb.NodeServer.NodeServerClusterOptions, "port">, { readonly port?: number | undefined }>
  "NodeServer.NodeServerClusterOptions needs no more": Takes<ghostdb.NodeServer.NodeServerClusterOptions, Pick<ghostdb.NodeServer.NodeServerClusterOptions, never> & ghostdb.NodeServer.NodeServerOptions & ghostdb.RaftGroup.RaftGroupOptions>
  "RaftGroup.RaftGroupOptions.replicationDelay": Takes<Pick<ghostdb.RaftGroup.RaftGroupOptions, "replicationDelay">, { readonly replicationDelay?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "RaftGroup.RaftGroupOptions.electionTime": Takes<Pick<ghostdb.RaftGroup.RaftGroupOptions, "electionTime">, { readonly electionTime?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "RaftGroup.RaftGroupOptions.leaseTime": Takes<Pick<ghostdb.RaftGroup.RaftGroupOptions, "leaseTime">, { readonly leaseTime?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "RaftGroup.RaftGroupOptions needs no more": Takes<ghostdb.RaftGroup.RaftGroupOptions, Pick<ghostdb.RaftGroup.RaftGroupOptions, never>>
  "RaftGroup.RaftGroup.members": Gives<Effect.Effect<ReadonlyArray<string>>, ghostdb.RaftGroup.RaftGroup["members"]>
  "RaftGroup.RaftGroup.leader": Gives<Effect.Effect<Option.Option<string>>, ghostdb.RaftGroup.RaftGroup["leader"]>
  "RaftGroup.RaftGroup.stepDown": Gives<Effect.Effect<void>, ghostdb.RaftGroup.RaftGroup["stepDown"]>
  "RaftGroup.RaftGroup.cut": Calls<(from: string, to: string) => Effect.Effect<void>, ghostdb.RaftGroup.RaftGroup["cut"], 2>
  "RaftGroup.RaftGroup.partition": Calls<(members: ReadonlyArray<string>) => Effect.Effect<void>, ghostdb.RaftGroup.RaftGroup["partition"], 1>
  "RaftGroup.RaftGroup.bootstrap": Calls<(member: string, duration: ghostdb.DurationLike) => Effect.Effect<void>, ghostdb.RaftGroup.RaftGroup["bootstrap"], 2>
  "RaftGroup.RaftGroup.lag": Calls<(member: string, delay: ghostdb.DurationLike) => Effect.Effect<void>, ghostdb.RaftGroup.RaftGroup["lag"], 2>
  "RaftGroup.RaftGroup.heal": Calls<(member?: string) => Effect.Effect<void>, ghostdb.RaftGroup.RaftGroup["heal"], 0 | 1>
  "Transactions.Transactional.withTransaction": Calls<<R, E, A>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, unknown, R>, ghostdb.Transactions.Transactional["withTransaction"], 1>
  "Transactions.TrackOptions.singleWrites": Takes<Pick<ghostdb.Transactions.TrackOptions, "singleWrites">, { readonly singleWrites?: boolean | undefined }>
  "Transactions.TrackOptions needs no more": Takes<ghostdb.Transactions.TrackOptions, Pick<ghostdb.Transactions.TrackOptions, never>>
  "Transactions.WithTransaction, given": <Tx>() => Gives<<A, E, R>(body: (tx: Tx) => Effect.Effect<A, E, R>) => Effect.Effect<A, E | Cause.UnknownError, R>, ghostdb.Transactions.WithTransaction<Tx>>
  "KeyValueStore/KeyValueStoreOptions.prefix": Takes<Pick<ghostdbKeyValueStore.KeyValueStoreOptions, "prefix">, { readonly prefix: string }>
  "KeyValueStore/KeyValueStoreOptions.ttl": Takes<Pick<ghostdbKeyValueStore.KeyValueStoreOptions, "ttl">, { readonly ttl?: ghostdb.Ttl | ghostdb.ShortText | undefined }>
  "KeyValueStore/KeyValueStoreOptions needs no more": Takes<ghostdbKeyValueStore.KeyValueStoreOptions, Pick<ghostdbKeyValueStore.KeyValueStoreOptions, "prefix">>
  "Persistence/PersistenceOptions.prefix": Takes<Pick<ghostdbPersistence.PersistenceOptions, "prefix">, { readonly prefix?: string | undefined }>
  "Persistence/PersistenceOptions needs no more": Takes<ghostdbPersistence.PersistenceOptions, Pick<ghostdbPersistence.PersistenceOptions, never>>
  "RateLimiter/RateLimiterOptions.prefix": Takes<Pick<ghostdbRateLimiter.RateLimiterOptions, "prefix">, { readonly prefix?: string | undefined }>
  "RateLimiter/RateLimiterOptions needs no more": Takes<ghostdbRateLimiter.RateLimiterOptions, Pick<ghostdbRateLimiter.RateLimiterOptions, never>>
  "Outbox/Kind, taken": Takes<ghostdbOutbox.Kind, "integer" | "uuid" | "text" | "secret">
  "Outbox/Values.integer": Gives<number | bigint | string, ghostdbOutbox.Values["integer"]>
  "Outbox/Values.uuid": Gives<string, ghostdbOutbox.Values["uuid"]>
  "Outbox/Values.text": Gives<string, ghostdbOutbox.Values["text"]>
  "Outbox/Values.secret": Gives<string | Redacted.Redacted<string>, ghostdbOutbox.Values["secret"]>
  "Outbox/Rows._tag": Gives<"Rows", ghostdbOutbox.Rows["_tag"]>
  "Outbox/Rows.table": Gives<string, ghostdbOutbox.Rows["table"]>
  "Outbox/Rows.tagsFor": Calls<(columns: ReadonlySet<string>) => ReadonlyArray<string>, ghostdbOutbox.Rows["tagsFor"], 1>
  "Outbox/Table.all": <C extends ghostdbOutbox.TableColumns = ghostdbOutbox.TableColumns>() => Gives<ghostdbOutbox.Rows, ghostdbOutbox.Table<C>["all"]>
  "Outbox/TableColumns, taken": Takes<ghostdbOutbox.TableColumns, Readonly<Record<string, ghostdbOutbox.Kind>>>
  "Outbox/TableOptions.schema": Takes<Pick<ghostdbOutbox.TableOptions, "schema">, { readonly schema?: string | undefined }>
  "Outbox/TableOptions.cache": Takes<Pick<ghostdbOutbox.TableOptions, "cache">, { readonly cache?: string | undefined }>
  "Outbox/TableOptions.ignoredColumns": Takes<Pick<ghostdbOutbox.TableOptions, "ignoredColumns">, { readonly ignoredColumns?: ReadonlyArray<string> | undefined }>
  "Outbox/TableOptions needs no more": Takes<ghostdbOutbox.TableOptions, Pick<ghostdbOutbox.TableOptions, never>>
  "Outbox/Query.bound": <P extends ReadonlyArray<unknown>, A, E = never, R = never>() => Gives<Effect.Effect<(...args: P) => Effect.Effect<A, E, R>, never, ghostdb.GhostDB>, ghostdbOutbox.Query<P, A, E, R>["bound"]>
  "Outbox/QueryOptions.reads": <P extends ReadonlyArray<unknown>, L extends boolean | undefined = boolean | undefined>() => Takes<Pick<ghostdbOutbox.QueryOptions<P, L>, "reads">, { readonly reads: (...args: P) => readonly [ghostdbOutbox.Rows, ...ReadonlyArray<ghostdbOutbox.Rows>] }>
  "Outbox/QueryOptions.local": <P extends ReadonlyArray<unknown>, L extends boolean | undefined = boolean | undefined>() => Takes<Pick<ghostdbOutbox.QueryOptions<P, L>, "local">, { readonly local?: L }>
  "Outbox/QueryOptions.lock": <P extends ReadonlyArray<unknown>, L extends boolean | undefined = boolean | undefined>() => Takes<Pick<ghostdbOutbox.QueryOptions<P, L>, "lock">, { readonly lock?: (true extends L ? false | { readonly "lock cannot be combined with local": never; } : boolean | ghostdb.LockOptions) | undefined }>
  "Outbox/QueryOptions needs no more": <P extends ReadonlyArray<unknown>, L extends boolean | undefined = boolean | undefined>() => Takes<ghostdbOutbox.QueryOptions<P, L>, Pick<ghostdbOutbox.QueryOptions<P, L>, "reads">>
  "Outbox/Columns, taken": Takes<ghostdbOutbox.Columns, Readonly<Record<string, { readonly Type: unknown; readonly Encoded: string | null; }>>>
  "Outbox/Entries.keys": Gives<ReadonlyArray<string>, ghostdbOutbox.Entries["keys"]>
  "Outbox/Entries.tags": Gives<ReadonlyArray<string>, ghostdbOutbox.Entries["tags"]>
  "Outbox/Key, taken": <K>() => Takes<ghostdbOutbox.Key<K>, Types.NoInfer<K | Readonly<K>> | readonly [never]>
  "Outbox/Row, given": <C extends ghostdbOutbox.Columns>() => Gives<{ readonly [Name in keyof C]: C[Name]["Type"]; }, ghostdbOutbox.Row<C>>
  "Outbox/Rule.name": Gives<string, ghostdbOutbox.Rule["name"]>
  "Outbox/Rule.table": Gives<string, ghostdbOutbox.Rule["table"]>
  "Outbox/Rule.schema": Gives<string | undefined, ghostdbOutbox.Rule["schema"]>
  "Outbox/Rule.columns": Gives<ReadonlyArray<string>, ghostdbOutbox.Rule["columns"]>
  "Outbox/Rule.client": Gives<ghostdb.GhostDBService | undefined, ghostdbOutbox.Rule["client"]>
  "Outbox/Rule.entriesOf": Calls<(note: string) => Result.Result<ghostdbOutbox.Entries, string>, ghostdbOutbox.Rule["entriesOf"], 1>
  "Outbox/Rule.store": Gives<(string | undefined) | undefined, ghostdbOutbox.Rule["store"]>
  "Outbox/Rule.lacksNamespace": Gives<((() => boolean) | undefined) | undefined, ghostdbOutbox.Rule["lacksNamespace"]>
  "Outbox/Rule.kinds": Gives<(ReadonlyMap<string, ghostdbOutbox.Kind> | undefined) | undefined, ghostdbOutbox.Rule["kinds"]>
  "Outbox/Rule.ignoredColumns": Gives<(ReadonlyArray<string> | undefined) | undefined, ghostdbOutbox.Rule["ignoredColumns"]>
  "Outbox/Rule.warnings": Gives<(ReadonlyArray<string> | undefined) | undefined, ghostdbOutbox.Rule["warnings"]>
  "Outbox/RuleOptions.name": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "name">, { readonly name: string }>
  "Outbox/RuleOptions.table": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "table">, { readonly table: string }>
  "Outbox/RuleOptions.schema": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "schema">, { readonly schema?: string | undefined }>
  "Outbox/RuleOptions.columns": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "columns">, { readonly columns?: C | undefined }>
  "Outbox/RuleOptions.store": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "store">, { readonly store?: ghostdbOutbox.Target<K> | undefined }>
  "Outbox/RuleOptions.keys": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "keys">, { readonly keys?: ((row: ghostdbOutbox.Row<C>) => ReadonlyArray<ghostdbOutbox.Key<K>>) | undefined }>
  "Outbox/RuleOptions.tags": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "tags">, { readonly tags?: ((row: ghostdbOutbox.Row<C>) => ReadonlyArray<string>) | undefined }>
  "Outbox/RuleOptions.namespace": <C extends ghostdbOutbox.Columns, K>() => Takes<Pick<ghostdbOutbox.RuleOptions<C, K>, "namespace">, { readonly namespace?: ((row: ghostdbOutbox.Row<C>) => string | number | bigint | null) | undefined }>
  "Outbox/RuleOptions needs no more": <C extends ghostdbOutbox.Columns, K>() => Takes<ghostdbOutbox.RuleOptions<C, K>, Pick<ghostdbOutbox.RuleOptions<C, K>, "name" | "table">>
  "Outbox/Target, taken": <K>() => Takes<ghostdbOutbox.Target<K>, { readonly deleteMany: (keys: Iterable<K>) => unknown; } | ({ readonly bound: unknown; } & ((...args: K & ReadonlyArray<unknown>) => unknown))>
  "Outbox/Driver, taken": Takes<ghostdbOutbox.Driver, { readonly query: ((...parts: never) => unknown); readonly connect: ((...parts: never) => unknown); } | { readonly unsafe: ((...parts: never) => unknown); readonly begin: ((...parts: never) => unknown); } | { readonly query: ((...parts: never) => unknown); readonly exec: ((...parts: never) => unknown); readonly transaction: ((...parts: never) => unknown); }>
  "Outbox/OutboxOptions.schema": Takes<Pick<ghostdbOutbox.OutboxOptions, "schema">, { readonly schema?: string | undefined }>
  "Outbox/OutboxOptions.listen": Takes<Pick<ghostdbOutbox.OutboxOptions, "listen">, { readonly listen?: boolean | undefined }>
  "Outbox/OutboxOptions needs no more": Takes<ghostdbOutbox.OutboxOptions, Pick<ghostdbOutbox.OutboxOptions, never>>
  "Outbox/LayerOptions.pollInterval": Takes<Pick<ghostdbOutbox.LayerOptions, "pollInterval">, { readonly pollInterval?: ghostdb.DurationLike | ghostdb.ShortText | undefined }>
  "Outbox/LayerOptions.replicas": Takes<Pick<ghostdbOutbox.LayerOptions, "replicas">, { readonly replicas?: ReadonlyArray<SqlClient.SqlClient> | undefined }>
  "Outbox/LayerOptions.trustRestarts": Takes<Pick<ghostdbOutbox.LayerOptions, "trustRestarts">, { readonly trustRestarts?: boolean | undefined }>
  "Outbox/LayerOptions needs no more": Takes<ghostdbOutbox.LayerOptions, Pick<ghostdbOutbox.LayerOptions, never> & ghostdbOutbox.OutboxOptions>
  "Outbox/DriverOptions.driver": Takes<Pick<ghostdbOutbox.DriverOptions, "driver">, { readonly driver: ghostdbOutbox.Driver }>
  "Outbox/DriverOptions.replicas": Takes<Pick<ghostdbOutbox.DriverOptions, "replicas">, { readonly replicas?: ReadonlyArray<ghostdbOutbox.Driver> | undefined }>
  "Outbox/DriverOptions needs no more": Takes<ghostdbOutbox.DriverOptions, Pick<ghostdbOutbox.DriverOptions, "driver"> & Omit<ghostdbOutbox.LayerOptions, "replicas">>
  "Redis/RedisOptions.url": Takes<Pick<ghostdbRedis.RedisOptions, "url">, { readonly url?: string | Redacted.Redacted<string> | ReadonlyArray<string | Redacted.Redacted<string>> | undefined }>
  "Redis/RedisOptions.cluster": Takes<Pick<ghostdbRedis.RedisOptions, "cluster">, { readonly cluster?: boolean | undefined }>
  "Redis/RedisOptions.sentinel": Takes<Pick<ghostdbRedis.RedisOptions, "sentinel">, { readonly sentinel?: string | undefined }>
  "Redis/RedisOptions.sentinelUsername": Takes<Pick<ghostdbRedis.RedisOptions, "sentinelUsername">, { readonly sentinelUsername?: string | undefined }>
  "Redis/RedisOptions.sentinelPassword": Takes<Pick<ghostdbRedis.RedisOptions, "sentinelPassword">, { readonly sentinelPassword?: Redacted.Redacted<string> | undefined }>
  "Redis/RedisOptions.sentinelTls": Takes<Pick<ghostdbRedis.RedisOptions, "sentinelTls">, { readonly sentinelTls?: boolean | undefined }>
  "Redis/RedisOptions.username": Takes<Pick<ghostdbRedis.RedisOptions, "username">, { readonly username?: string | ghostdbRedis.Renewed | undefined }>
  "Redis/RedisOptions.password": Takes<Pick<ghostdbRedis.RedisOptions, "password">, { readonly password?: Redacted.Redacted<string> | ghostdbRedis.Renewed | undefined }>
  "Redis/RedisOptions.client": Takes<Pick<ghostdbRedis.RedisOptions, "client">, { readonly client?: Redis | Cluster | undefined }>
  "Redis/RedisOptions.prefix": Takes<Pick<ghostdbRedis.RedisOptions, "prefix">, { readonly prefix?: string | undefined }>
  "Redis/RedisOptions needs no more": Takes<ghostdbRedis.RedisOptions, Pick<ghostdbRedis.RedisOptions, never> & Pick<ghostdb.GhostDBOptions, "attemptTimeout" | "deadline" | "maxRequestBytes" | "tls" | "metrics" | "spans" | "keysInSpans" | "failOpen">>
  "Redis/Renewed, taken": Takes<ghostdbRedis.Renewed, Effect.Effect<(string | Redacted.Redacted<string>), unknown> | (() => (string | Redacted.Redacted<string>) | PromiseLike<(string | Redacted.Redacted<string>)>)>
}
