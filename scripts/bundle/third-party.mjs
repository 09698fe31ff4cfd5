/** Lists the libraries inside `dist`. They are devDependencies, so `npm sbom` cannot tell them from the test tools. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { pageLibraries } from "./page-libraries.mjs";

/** The build embeds its WebAssembly binary. Its own licence file doesn't cover what is compiled into that. */
const luaPackage = "wasmoon-lua5.1";
const luaNotice = `
The binary contains the following software, under the same MIT terms:
Lua 5.1, Copyright (c) 1994-2012 Lua.org, PUC-Rio
musl, Copyright (c) 2005-2020 Rich Felker, et al.
Emscripten, Copyright (c) 2010-2014 Emscripten authors
`;

/** The packages of node-redis have no licence file. */
const redisNotice = `
This package is under the MIT terms that are printed elsewhere in this file:
Copyright (c) 2022-2023, Redis, inc.
`;

const parserNotice = `
The binary contains the following software, under the MIT and BSD terms that are printed elsewhere in this file:
libpg_query (BSD-3-Clause), Copyright (c) 2015-2023, Lukas Fittl <lukas@fittl.com>
xxHash (BSD-2-Clause), Copyright (c) Yann Collet
musl (MIT), Copyright (c) 2005-2020 Rich Felker, et al.
Emscripten (MIT), Copyright (c) 2010-2014 Emscripten authors

It also contains parts of PostgreSQL:
Portions Copyright (c) 1996-2025, PostgreSQL Global Development Group
Portions Copyright (c) 1994, The Regents of the University of California

Permission to use, copy, modify, and distribute this software and its documentation for any purpose, without fee, and
without a written agreement is hereby granted, provided that the above copyright notice and this paragraph and the
following two paragraphs appear in all copies.

IN NO EVENT SHALL THE UNIVERSITY OF CALIFORNIA BE LIABLE TO ANY PARTY FOR DIRECT, INDIRECT, SPECIAL, INCIDENTAL, OR
CONSEQUENTIAL DAMAGES, INCLUDING LOST PROFITS, ARISING OUT OF THE USE OF THIS SOFTWARE AND ITS DOCUMENTATION, EVEN IF
THE UNIVERSITY OF CALIFORNIA HAS BEEN ADVISED OF THE POSSIBILITY OF SUCH DAMAGE.

THE UNIVERSITY OF CALIFORNIA SPECIFICALLY DISCLAIMS ANY WARRANTIES, INCLUDING, BUT NOT LIMITED TO, THE IMPLIED
WARRANTIES OF MERCHANTABILITY AND FITNESS FOR A PARTICULAR PURPOSE. THE SOFTWARE PROVIDED HEREUNDER IS ON AN "AS IS"
BASIS, AND THE UNIVERSITY OF CALIFORNIA HAS NO OBLIGATIONS TO PROVIDE MAINTENANCE, SUPPORT, UPDATES, ENHANCEMENTS, OR
MODIFICATIONS.
`;

/** @type {Record<string, string>} */
const notices = { [luaPackage]: luaNotice, "@redis/client": redisNotice, "libpg-query": parserNotice };

/** The folders of the packages in all builds so far. */
const found = new Set(
  [...Object.keys(pageLibraries), luaPackage].map((name) => resolve("node_modules", name)),
);

/** @type {import("rolldown").Plugin} */
export const recordPackages = {
  name: "record-packages",
  generateBundle(_, bundle) {
    for (const { moduleIds = [] } of Object.values(bundle)) {
      for (const id of moduleIds) {
        const folder = /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+(?=\/)/.exec(id.replaceAll("\\", "/"))?.[0];
        if (folder !== undefined && existsSync(join(folder, "package.json"))) found.add(folder);
      }
    }
  },
};

/**
 * Emits `LICENCES.txt` and a CycloneDX SBOM, `sbom.cdx.json`. It must be in the last build, after {@link recordPackages}.
 *
 * @type {import("rolldown").Plugin}
 */
export const thirdParty = {
  name: "third-party",
  generateBundle() {
    const folders = [...found].sort();
    const licences = folders.map(licenceOf).join(`\n${"-".repeat(80)}\n\n`);
    this.emitFile({ type: "asset", fileName: "LICENCES.txt", source: licences });
    this.emitFile({ type: "asset", fileName: "sbom.cdx.json", source: sbomOf(folders) });
  },
};

/**
 * @param {string} folder
 * @returns {{ name: string, version: string, license: string }}
 */
function manifestOf(folder) {
  return JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
}

/** @param {string} folder */
function licenceOf(folder) {
  const { name, version, license } = manifestOf(folder);
  const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
  const text = file === undefined ? "" : `\n\n${readFileSync(join(folder, file), "utf8").trim()}`;
  return `${name} ${version} (${license})${text}\n${notices[name] ?? ""}`;
}

/** @param {string} folder */
function componentOf(folder) {
  const { name, version, license } = manifestOf(folder);
  const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
  return { type: "library", "bom-ref": purl, name, version, purl, licenses: [{ expression: license }] };
}

/** @param {string[]} folders */
function sbomOf(folders) {
  const component = componentOf(".");
  // npm may install one version in several folders.
  const byPurl = new Map(folders.map(componentOf).map((library) => [library.purl, library]));
  const sbom = {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: { component },
    components: [...byPurl.values()],
    dependencies: [{ ref: component.purl, dependsOn: [...byPurl.keys()] }],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
