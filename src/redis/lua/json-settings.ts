/** The options of `cjson`. Every run of a script starts with the defaults. */
export class JsonSettings {
  convertsSparse = false;
  sparseRatio = 2;
  sparseSafe = 10;
  encodeDepthMax = 1_000;
  decodeDepthMax = 1_000;
  precision = 14;
  keepsBuffer = true;
  encodesInvalid: boolean | "null" = false;
  decodesInvalid = true;
  marksArrays = false;
}

/** By exponent, up to the highest `precision`. */
export const powersOfTen: readonly number[] = Array.from({ length: 15 }, (_, exponent) =>
  Number(`1e${exponent}`),
);
