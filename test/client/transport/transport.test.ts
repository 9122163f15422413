/** The contract of a transport, once. `transport.more.test.ts` has the other transports. */
import { SocketTransport } from "effect-ghostdb"
import { contract } from "./transport.contract.js"

contract("SocketTransport", SocketTransport.layer)
