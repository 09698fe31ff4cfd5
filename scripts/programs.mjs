// @ts-check
/** Locates the external programs that tests and benchmarks run. `setup-tools.mjs` installs them. */
import { spawnSync } from "node:child_process";
import { accessSync, constants, existsSync, readdirSync, realpathSync, statSync } from "node:fs";
import { delimiter, dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

/** Where `npm run setup:tools` unpacks servers. */
export const toolsFolder = fileURLToPath(new URL("../.artefacts/tools", import.meta.url));

/**
 * @typedef {object} Program
 * @property {string} [variable] Environment variable that overrides the search.
 * @property {string[]} [aliases] Other names or paths of the executable.
 * @property {string[]} [probe] Arguments with which it succeeds only if the libraries that tests need are installed.
 * @property {string[] | undefined} [apt] Debian packages to install.
 * @property {string[] | undefined} [unpack] Debian packages to unpack instead, because installing them enables a system service.
 * @property {RegExp} [unpackDependencies] Which of their missing dependencies to unpack too. Installing them needs root.
 * @property {boolean} [isExtended] Only `npm run test:extended` needs it.
 * @property {string} [conda] The conda-forge packages, separated by spaces, of a program that Debian lacks; needs micromamba.
 * @property {string[]} [brew] Arguments of `brew install`. Absent if macOS includes the program or doesn't need it.
 */

/** @type {Record<string, Program>} */
export const programs = {
  "nats-server": { variable: "NATS_SERVER", unpack: ["nats-server"], brew: ["nats-server"] },
  "redis-server": {
    variable: "REDIS_SERVER",
    // The server is a symbolic link to a binary of redis-tools, whose libraries must be installed.
    apt: ["redis-tools"],
    unpack: ["redis-server", "redis-tools"],
    brew: ["redis"],
  },
  "redis-cli": { apt: ["redis-tools"], brew: ["redis"] },
  "valkey-server": { variable: "VALKEY_SERVER", conda: "valkey-server>=9" },
  postgres: {
    variable: "POSTGRES",
    get aliases() {
      return [
        ...versionsIn(join(toolsFolder, "usr/lib/postgresql")),
        ...versionsIn("/usr/lib/postgresql"),
        "/opt/homebrew/opt/postgresql@17",
        "/usr/local/opt/postgresql@17",
      ].map((folder) => join(folder, "bin/postgres"));
    },
    unpack: ["postgresql"],
    // The server, pg_dump and their libraries, without those of the JIT compiler and of Debian's Perl scripts.
    unpackDependencies: /^(postgresql-(client-)?\d+$|lib(?!llvm|z3|.*perl))/,
    brew: ["postgresql@17"],
  },
  // An extension must be in the server's folders, so it is installed or unpacked as the server was.
  pglogical: {
    get aliases() {
      return [join(postgresFolder(), "pglogical_create_subscriber")];
    },
    get apt() {
      return pglogicalPackages("/");
    },
    get unpack() {
      return pglogicalPackages(toolsFolder);
    },
  },
  // The oldest supported server, and a recent one with an extension that has settings.
  "postgres-13": { isExtended: true, conda: "postgresql=13", aliases: [condaServer("postgres-13")] },
  // The last server that hides the rows of a MERGE beside another write from triggers.
  "postgres-17.7": { isExtended: true, conda: "postgresql=17.7", aliases: [condaServer("postgres-17.7")] },
  pgvector: { isExtended: true, conda: "postgresql pgvector", aliases: [condaServer("pgvector")] },
  "postgres-postgis": {
    isExtended: true,
    conda: "postgresql postgis",
    aliases: [condaServer("postgres-postgis")],
  },
  pgbouncer: {
    variable: "PGBOUNCER",
    unpack: ["pgbouncer"],
    unpackDependencies: /^lib(?!.*perl)/,
    brew: ["pgbouncer"],
  },
  pgpool: {
    variable: "PGPOOL",
    unpack: ["pgpool2"],
    unpackDependencies: /^lib(?!.*perl)/,
    brew: ["pgpool-ii"],
  },
  nginx: { variable: "NGINX", unpack: ["nginx"], brew: ["nginx"] },
  prometheus: { variable: "PROMETHEUS", unpack: ["prometheus"], brew: ["prometheus"] },
  // Before Debian 13 it is part of the prometheus package.
  promtool: { variable: "PROMTOOL", unpack: ["promtool"], brew: ["prometheus"] },
  chromium: {
    variable: "CHROMIUM",
    aliases: [
      "chromium-headless-shell",
      "chromium-browser",
      "google-chrome-stable",
      "google-chrome",
      "/Applications/Chromium.app/Contents/MacOS/Chromium",
      "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
    ],
    // The full browser renders its own user interface for every test, even in headless mode.
    apt: ["chromium-headless-shell", "fonts-liberation"],
    brew: ["--cask", "chromium"],
  },
  helm: { variable: "HELM", conda: "kubernetes-helm", brew: ["helm"] },
  // Tests also run the kube-controller-manager beside it.
  "kube-apiserver": { isExtended: true, variable: "KUBE_APISERVER", conda: "kubernetes-server>=1.30" },
  etcd: { isExtended: true, variable: "ETCD", conda: "etcd" },
  script: { apt: ["bsdutils"] },
  bash: { apt: ["bash"] },
  curl: { apt: ["curl"] },
  openssl: { apt: ["openssl"] },
  ip: { apt: ["iproute2"] },
  nft: { apt: ["nftables"] },
  strace: { apt: ["strace"] },
  go: { isExtended: true, apt: ["golang-go"], brew: ["go"] },
  mvn: { apt: ["maven", "default-jdk-headless"], brew: ["maven"] },
  pip3: { apt: ["python3-pip"], brew: ["python"] },
  cargo: { isExtended: true, apt: ["cargo"], brew: ["rust"] },
  php: {
    isExtended: true,
    probe: [fileURLToPath(new URL("../tests/redis/clients/frameworks/autoload.php", import.meta.url))],
    apt: [
      "php-cli",
      "php-redis",
      "php-illuminate-cache",
      "php-illuminate-config",
      "php-illuminate-container",
      "php-illuminate-redis",
      "php-symfony-cache",
      "php-symfony-lock",
    ],
  },
  ruby: {
    isExtended: true,
    probe: ["-e", "gem 'activesupport'; gem 'redis'"],
    apt: ["ruby", "ruby-activesupport", "ruby-redis"],
  },
};

/**
 * @param {string} name
 * @returns {string | undefined} The executable's path; undefined if it isn't installed.
 * @throws {Error} If the program's environment variable doesn't name an executable.
 */
export function findProgram(name) {
  const { variable, aliases = [], probe } = programs[name] ?? {};
  const override = variable && process.env[variable];
  if (!override)
    return [name, ...aliases]
      .map(locate)
      .find((path) => path !== undefined && (!probe || spawnSync(path, probe).status === 0));
  const path = locate(override);
  if (path === undefined) throw new Error(`${variable} is set to ${override}, which is not an executable.`);
  return path;
}

/**
 * @param {string} name
 * @returns {string} The executable's path.
 * @throws {Error} If it isn't installed.
 */
export function programPath(name) {
  const path = findProgram(name);
  if (path === undefined) throw new Error(`${name} is not installed. Run \`npm run setup:tools\`.`);
  return path;
}

/**
 * @param {string} name
 * @returns {string | undefined}
 */
function locate(name) {
  if (name.includes("/")) return isExecutable(name) ? resolve(name) : undefined;
  const folders = [
    ...(process.env.PATH ?? "").split(delimiter).filter((folder) => folder !== ""),
    join(toolsFolder, "usr", "bin"),
    join(toolsFolder, "usr", "sbin"),
    join(toolsFolder, name, "bin"),
    // Debian installs nats-server and nft here, and only root has it on PATH.
    "/usr/sbin",
  ];
  return folders.map((folder) => join(folder, name)).find(isExecutable);
}

/**
 * @param {string} root
 * @returns {string[] | undefined} Undefined unless the server is from a Debian package under `root`.
 */
function pglogicalPackages(root) {
  const folder = postgresFolder();
  if (!existsSync(root) || !folder.startsWith(join(realpathSync(root), "usr/lib/postgresql")))
    return undefined;
  return [`postgresql-${folder.split("/").at(-2)}-pglogical`];
}

/**
 * @param {string} name
 * @returns {string} The PostgreSQL server in the conda environment of that program.
 */
function condaServer(name) {
  return join(toolsFolder, name, "bin", "postgres");
}

/** @returns {string} The folder of PostgreSQL's programs. */
function postgresFolder() {
  return dirname(realpathSync(findProgram("postgres") ?? "/"));
}

/**
 * @param {string} folder
 * @returns {string[]} Its subfolders, highest version first.
 */
function versionsIn(folder) {
  const versions = existsSync(folder) ? readdirSync(folder) : [];
  return versions.sort((a, b) => Number(b) - Number(a)).map((version) => join(folder, version));
}

/**
 * @param {string} path
 * @returns {boolean}
 */
function isExecutable(path) {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
