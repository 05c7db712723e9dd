import { delay, incurable, written } from "../cluster/saga-data.js";
import { checkOptions } from "../common/checks.js";
import { TriumvirError } from "../common/errors.js";
import { shareClasses } from "../common/shared.js";

/** A step throws this to end its attempt without a failure. Its work is rolled back, and it is asked again later. */
export class Later extends TriumvirError {
  override name = "Later";
  /** After so many milliseconds, the same visit gets its next attempt. */
  readonly after: number;
  /** What that attempt reads as `progress`: at most 16 KiB of JSON. Without one, the earlier progress stays. */
  readonly progress?: unknown;

  constructor(after: number, options: Pick<Later, "progress"> = {}) {
    super(`the step asks for another attempt in ${after} milliseconds`);
    checkOptions(options, "progress");
    this.after = incurable(() => delay("the time of `Later`", after));
    const { progress } = options;
    if (progress !== undefined) this.progress = JSON.parse(incurable(() => written("the progress", progress)));
  }
}

shareClasses({ Later });
