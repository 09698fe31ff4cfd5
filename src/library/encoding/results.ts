/** Results by key, in request order. Failed keys are listed in `errors`. */
export class Results<T> extends Map<string, T> {
  readonly errors: Map<string, Error> = new Map();
}
