/** Every command, option and word that scripts may use. The lines are parsed, and not run. */
import { expect, it } from "@effect/vitest"
import { Result } from "effect"
import { commands } from "../../../src/cli/commands/definitions.ts"
import { read } from "../../../src/cli/line/arguments.ts"
import { valuesOf } from "../../../src/cli/line/parameters.ts"

const connecting = `--nodes 10.0.0.1,10.0.0.2:7992 --port 7991 --replicas 10 --timeout 300ms --tls --ca ca.pem --cert a.crt
  --key a.key --insecure --header X-Tenant:a --header X-Other:b`

/** The command lines; blanks separate words. */
const accepted: ReadonlyArray<string> = [
  "--help",
  "-h",
  "--version",
  "help",
  "help get",
  "get --help",
  ...["sh", "bash", "fish", "zsh"].map((shell) => `--completions ${shell}`),
  ...["all", "trace", "debug", "info", "warning", "error", "fatal", "none"].map(
    (level) => `get a --log-level ${level}`
  ),
  `get a --string --json ${connecting}`,
  `put a 1 --string --ttl 5m --json ${connecting}`,
  ...["-1", "90", "90s", "1.5h", "2h", "7d", "1500ms"].map((ttl) => `put a --ttl ${ttl}`),
  "put a -5",
  "put --ttl=5m -- a --b",
  `add a 1 --string --ttl 5m --json ${connecting}`,
  `delete a --json ${connecting}`,
  `flush --yes --json ${connecting}`,
  `ping --watch --interval 200ms --json ${connecting}`,
  `size --json ${connecting}`,
  "size 10.0.0.1",
  `metrics --node 10.0.0.1 --node 10.0.0.2,10.0.0.3 --last --prometheus --json ${connecting}`,
  `ring --live --add 10.0.0.4 --add 10.0.0.5,10.0.0.6 --remove 10.0.0.1 --json ${connecting}`,
  "ring a",
  `leader --json ${connecting}`,
  `top --interval 5s --once --json ${connecting}`,
  `ui --host 127.0.0.1 --listen 8080 --interval 1s --write ${connecting}`,
  ...["v1", "v2", "raft"].map((dialect) => `serve --dialect ${dialect}`),
  "serve --nodes 5 --port 0 --host 127.0.0.1 --file nodes.conf --force --metrics-interval 5m --json",
  `bench --in-flight 64 --rate 2000 --seconds 60 --warmup 5s --requests 1000 --mix get=50,put=30,add=10,delete=10 --keys 100
    --value-size 4k --connections 2 --histogram latencies.hgrm --csv --json ${connecting}`,
  ...["uniform", "zipf", "gaussian"].map((kind) => `bench --distribution ${kind}`),
  "serve --emulate-quirks --dialect v1",
  `serve --nodes 4 --host 0.0.0.0 --port 7991 --dialect v2 --file nodes.conf --data /var/lib/ghostdb --snapshot-interval 5m
    --memory 4g --entries 1000000 --connections 10000 --token s3cret --cert a.crt --key a.key --ca ca.pem`,
  "serve --nodes 1 --memory 512m --token @/etc/ghostdb/token",
  "serve --store redis://localhost:6379 --token s3cret --host 0.0.0.0 --port 0",
  "serve --store @/etc/ghostdb/store",
  "get a --header @headers.txt --header X-Tenant:a",
  ...["5min", "5minutes", "2hours", "1week", "1day"].map((ttl) => `put a --ttl ${ttl}`),
  `get user:7 --explain --clearable user: --json ${connecting}`,
  `stores --json ${connecting}`,
  "stores --prometheus",
  "serve --store redis://localhost:6379 --prefix shop: --health-of-store --ca ca.pem",
  "serve --store redis://10.0.0.1:26379 --sentinel main",
  "version",
  "-v",
  "-V",
  "--wizard",
  "put --wizard",
  "get a --log-level WARN",
  "get a --json=true --string=false",
  `get user:7 --namespace acme --explain --clearable user: --json ${connecting}`,
  `delete user:7 --namespace 7 --json ${connecting}`,
  "serve --replicas 40",
  "serve --nodes 4 --data /var/lib/ghostdb --file nodes.conf --replicas 65536",
  `expire user:7 users --namespace acme --json ${connecting}`,
  `clear page --namespace acme --json ${connecting}`,
  "get page:home --explain --clearable page:",
  "ring user:7 --namespace acme",
  ...["get a", "put a 1", "add a 1", "delete a", "expire a", "clear a", "stores", "ui"].flatMap((command) => [
    `${command} --store redis://localhost:6379 --prefix shop:`,
    `${command} --store redis://10.0.0.1:26379 --sentinel main`
  ]),
  "expire outbox-table:todos outbox-table:shop:todos/org_id=7 outbox-table:sessions/sha256(token)"
]

/** Why a command line is refused before its command would begin its work; undefined if it is not. */
const problemOf = (text: string): string | undefined => {
  const line = read(text.split(/\s+/), commands)
  if (Result.isFailure(line)) return line.failure.message
  if (line.success._tag !== "Run") return undefined
  return Result.getOrUndefined(Result.flip(valuesOf(line.success.command.table, line.success.given)))
}

it("the command accepts each of its commands, options and words", () => {
  for (const line of accepted) expect(problemOf(line), line).toBeUndefined()
})

it("the command refuses an unknown option, and a value that does not parse", () => {
  expect(problemOf("get a --colour")).toBe("unknown option --colour")
  expect(problemOf("put a 1 --ttl soon")).toMatch(/^--ttl is a lifetime/)
})
