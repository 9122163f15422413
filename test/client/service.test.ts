/** The contract of the service, once. `service.more.test.ts` has the other dialects and transports. */
import { TestCluster } from "effect-ghostdb"
import { contract } from "./service.contract.ts"

contract("v2 nodes in memory", { dialect: "v2", size: 3, layer: TestCluster.layer({ dialect: "v2" }) })
