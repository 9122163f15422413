/** The contract of a store, once for each form. `store-contract.more.test.ts` has the other dialects and servers. */
import { TestCluster } from "effect-ghostdb"
import { storeContract } from "./store.contract.ts"

storeContract("v2 nodes", TestCluster.layer({ dialect: "v2" }))
