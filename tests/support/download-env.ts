/**
 * The environment for a command that downloads packages. It restores the extra CA certificates that
 * `scripts/test/main.mjs` withholds from all other processes.
 */
export const downloadEnv: NodeJS.ProcessEnv = {
  NODE_EXTRA_CA_CERTS: process.env.TEST_DOWNLOAD_CA_CERTS,
  ...process.env,
};
