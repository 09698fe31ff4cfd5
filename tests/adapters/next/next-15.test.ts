import { beforeAll } from "vitest";
import { installProject } from "../../support/upstream.ts";
import { handlerTests } from "./scenarios.ts";

let folder: string;
beforeAll(() => {
  folder = installProject("tests/adapters/next/v15", "next-15", ["--omit=optional"]);
}, 300_000);

handlerTests(15, () => folder);
