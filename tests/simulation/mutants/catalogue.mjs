// @ts-check
import { backed } from "./backed.mjs";
import { leases } from "./leases.mjs";
import { loads } from "./loads.mjs";
import { persistence } from "./persistence.mjs";
import { readers } from "./readers.mjs";
import { replication } from "./replication.mjs";
import { ring } from "./ring.mjs";
import { state } from "./state.mjs";
import { transactions } from "./transactions.mjs";

/** Every deliberate bug that the simulator must find, with the edits of `src` that introduce it. */
export const mutants = {
  ...ring,
  ...state,
  ...replication,
  ...loads,
  ...backed,
  ...leases,
  ...readers,
  ...persistence,
  ...transactions,
};
