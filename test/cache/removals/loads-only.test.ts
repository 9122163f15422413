import { Effect, Layer } from "effect"
import { TestCluster } from "effect-ghostdb"
import { patient } from "../../support/patient.ts"
import { loadsOnlyContract } from "./loads-only.contract.ts"

loadsOnlyContract(
  Effect.flatMap(Layer.build(TestCluster.layer()), (context) =>
    Effect.provide(
      Effect.flatMap(TestCluster, (cluster) => Effect.all([cluster.client(patient), cluster.client(patient)])),
      context
    )
  )
)
