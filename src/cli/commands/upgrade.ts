import type { StatusReport } from "../../reports/report.ts";
import { type ClientContext, printResult, requestJson } from "../client/client.ts";
import { Members } from "../client/members.ts";
import { factLine } from "../terminal/columns.ts";

/** `ringcache upgrade [--finish]` */
export async function upgrade(context: ClientContext): Promise<number> {
  const { values } = context;
  if (values.finish) {
    const { body } = await requestJson(context, "POST", "/upgrade");
    const words = `The cluster uses feature level ${body.feature_level}: nodes that don't support it can no longer join.\n`;
    await printResult(context, body, words);
    return 0;
  }
  const report = await new Members(context).status(values.timeout);
  const { feature_level, members, clients } = report;
  await printResult(context, { feature_level, members, clients }, formatUpgrade(report));
  return 0;
}

/** Lists the nodes by release and suggests the next step. */
export function formatUpgrade(report: StatusReport): string {
  const { members, clients = [], feature_level: used } = report;
  const idsOf = new Map<string, string[]>();
  const levels = [...members, ...clients].map(({ id, release, feature_level }) => {
    idsOf.set(release, [...(idsOf.get(release) ?? []), id]);
    return feature_level;
  });
  levels.sort((a, b) => a - b);
  const [lowest = used, highest = used] = [levels[0], levels.at(-1)];
  const lines = [...idsOf].sort().map(([release, ids]) => factLine([release, ids.join(", ")]));
  const next =
    lowest < highest
      ? "The cluster runs two releases. You can upgrade the remaining nodes or roll back."
      : highest > used
        ? `Every node supports feature level ${highest}. It is enabled an hour after the last older node has left, or now with --finish; ` +
          "until then you can roll back to the previous release."
        : "There is nothing to finish.";
  return `${[...lines, factLine(["feature level", `${used}`]), "", next].join("\n")}\n`;
}
