/** Every command of the Redis server. */

import type { CommandDefinitions } from "../execution/command-definition.ts";
import { clusterCommands } from "./admin/cluster.ts";
import { commandCommands } from "./admin/command.ts";
import { configCommands } from "./admin/config.ts";
import { diagnosticCommands } from "./admin/diagnostics.ts";
import { helpCommands } from "./admin/help.ts";
import { serverCommands } from "./admin/server.ts";
import { slowLogCommands } from "./admin/slow-log.ts";
import { aclCommands } from "./connection/acl.ts";
import { clientCommands } from "./connection/client.ts";
import { clientKillCommands } from "./connection/client-kill.ts";
import { connectionCommands } from "./connection/connection-commands.ts";
import { trackingCommands } from "./connection/tracking.ts";
import { dataCommands } from "./data/data-commands.ts";
import { keyspaceCommands } from "./data/keyspace.ts";
import { pubsubCommands } from "./pubsub/pubsub.ts";
import { pubsubCountCommands } from "./pubsub/pubsub-counts.ts";
import { transactionCommands } from "./transactions/transactions.ts";

export const commandDefinitions: CommandDefinitions = {
  ...dataCommands,
  ...aclCommands,
  ...clientKillCommands,
  ...clientCommands,
  ...clusterCommands,
  ...commandCommands,
  ...configCommands,
  ...connectionCommands,
  ...diagnosticCommands,
  ...slowLogCommands,
  ...helpCommands,
  ...keyspaceCommands,
  ...pubsubCountCommands,
  ...pubsubCommands,
  ...serverCommands,
  ...trackingCommands,
  ...transactionCommands,
};
