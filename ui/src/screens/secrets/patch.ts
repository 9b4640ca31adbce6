// Expresses an edit as a JSON merge patch (RFC 7396), for a token that has `patch` but not `update`.
import { ApiError } from "../../api/errors";
import { joinObject, splitObject } from "../../lib/json";
import { diffFields, type Fields } from "./fields";

const members = (source: string | undefined): Fields | undefined =>
  source?.startsWith("{") ? new Map(splitObject(source)) : undefined;

/** Returns the patch that turns `before` into `after`. Throws if that needs a null, which a patch reads as a removal. */
export function mergePatch(before: Fields | undefined, after: Fields): string {
  const changed = diffFields(before, after).filter(({ change }) => change !== "same");
  return joinObject(
    changed.map(({ key, before: old, after: next }) => {
      if (next === "null")
        throw new ApiError(
          "invalid",
          `Your token can only patch this secret, and a patch cannot store the null in ${key}.`,
        );
      const nested = members(next);
      return [key, nested ? mergePatch(members(old), nested) : (next ?? "null")];
    }),
  );
}
