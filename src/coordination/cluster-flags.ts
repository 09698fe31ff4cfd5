import type { Coordination } from "./coordination.ts";

/** The flags that point a command at this cluster, for messages. They include no credentials. */
export function clusterFlags(
  platform: string,
  { name, location }: Pick<Coordination, "name" | "location">,
): string {
  return `--platform ${platform} ${name === "NATS" ? "--nats" : "--coordination"} ${shellWord(location)}`;
}

function shellWord(text: string): string {
  return /^[\w.,/:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
