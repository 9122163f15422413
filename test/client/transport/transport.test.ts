/** The contract of a transport, once. `transport.more.test.ts` has the other transports. */
import { SocketTransport } from "effect-ghostdb"
import { contract } from "./transport.contract.ts"

contract("SocketTransport", SocketTransport.layer)
