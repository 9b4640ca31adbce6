import { useCan } from "../../api/capabilities";
import { Badge } from "../../components/controls";
import { href } from "../../lib/router";
import { policyPath } from "./model";

/** Policy names. Those that the token may read are links, unless they are `foreign`: in another namespace. */
export function PolicyLinks({ names, foreign }: { names: readonly string[]; foreign?: boolean }) {
  const can = useCan(foreign ? [] : names.map(policyPath));
  return (
    <span class="row">
      {names.map((name) =>
        can(policyPath(name), "read") ? (
          <a key={name} class="badge accent" href={href("policies", name)}>
            {name}
          </a>
        ) : (
          <Badge key={name}>{name}</Badge>
        ),
      )}
    </span>
  );
}
