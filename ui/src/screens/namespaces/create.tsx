// Creates a child of the page's namespace.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { confirmBlindWrite } from "../../api/capabilities";
import { ApiError } from "../../api/errors";
import { TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { PairsField } from "../../components/list-fields";
import { Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { namespaceLabel, pageNamespace } from "../../lib/namespace";
import { fromPairs, type Pair } from "../../lib/pairs";
import { childPath, lookUp, managementPath, NAME_SYNTAX, namespaces, relativeName } from "./model";

async function create(name: string, metadata: Pair[]): Promise<void> {
  const path = childPath(name);
  const customMetadata = fromPairs("Metadata", metadata);

  // The same call would replace an existing namespace's metadata.
  const existing = await lookUp(path);
  if (existing === "denied") await confirmBlindWrite(managementPath(path));
  else if (existing !== "absent")
    throw new ApiError("invalid", `The namespace ${namespaceLabel(path)} already exists.`);

  await namespaces.writeNamespace({ name: relativeName(path), customMetadata });
  toast(`Saved the namespace ${namespaceLabel(path)}`);
}

export function CreateNamespace({ onClose }: { onClose: () => void }): ComponentChildren {
  const [name, setName] = useState("");
  const [metadata, setMetadata] = useState<Pair[]>([]);
  const entries = metadata.filter(([key]) => key !== "").map((pair) => pair.join("="));

  return (
    <ConfirmDialog
      title={`New namespace in ${namespaceLabel(pageNamespace)}`}
      action="Create namespace"
      command={cli("namespace create", { "custom-metadata": entries }, name.trim() || "NAME")}
      unsaved={name !== "" || metadata.flat().some(Boolean)}
      run={() => create(name, metadata)}
      onClose={onClose}
    >
      <TextField
        label="Name"
        hint={`${NAME_SYNTAX} It cannot be changed.`}
        value={name}
        onInput={setName}
        required
        autofocus
      />
      <PairsField label="Metadata" hint="Optional, such as the owning team." entries={metadata} onInput={setMetadata} />
      <Notice tone="warning">
        Every rule in an ancestor's policies that matches the new path, such as <code>*</code> or <code>+/*</code>,
        grants access to the namespace. Review those rules first.
      </Notice>
    </ConfirmDialog>
  );
}
