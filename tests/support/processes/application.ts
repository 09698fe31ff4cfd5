import { fileURLToPath } from "node:url";
import { expect, onTestFinished, vi } from "vitest";
import { type NatsServer, startNatsServer } from "../servers/nats.ts";
import { Program } from "./node-process.ts";

export const fileOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

export interface Application {
  readonly program: Program;
  readonly origin: string;
  ask(path: string): Promise<unknown>;
}

/** Runs a script until the test ends. Resolves when it has printed its URL. */
export async function startApplication(
  script: string,
  args: string[],
  launcher: string[] = [],
): Promise<Application> {
  const program = new Program(args, script, launcher);
  onTestFinished(() => program.kill().then(() => {}));
  const origin = await program.until(
    () => /http:\/\/[\d.]+:\d+/.exec(program.stdout)?.[0],
    "the application is listening",
    90_000,
  );
  return { program, origin, ask: async (path) => await (await fetch(`${origin}/${path}`)).json() };
}

export const startApp = (options: object): Promise<Application> =>
  startApplication(fileOf("app.mjs"), [JSON.stringify(options)]);

/** The result of `load` once it repeats. A server may answer its first requests before it has joined. */
export function onceCached<T>(load: () => Promise<T>): Promise<T> {
  return vi.waitFor(async () => {
    const first = await load();
    expect(await load()).toEqual(first);
    return first;
  }, 60_000);
}

/** A server that runs until the test ends. */
export async function ownNats(): Promise<NatsServer> {
  const nats = await startNatsServer();
  onTestFinished(() => nats.stop());
  return nats;
}
