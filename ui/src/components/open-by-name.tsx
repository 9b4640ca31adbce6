import { useState } from "preact/hooks";
import { navigate } from "../lib/router";
import { Button, Form, TextField } from "./controls";
import { Card } from "./page";

/** Replaces a list that the token may not read. `what` names the list. */
export function OpenByName({ what, link }: { what: string; link: (name: string) => string }) {
  const [name, setName] = useState("");
  return (
    <Card title={`Your token cannot list ${what}`}>
      <Form onSubmit={() => navigate(link(name))}>
        <TextField
          label="Name"
          hint="You can still open an entry whose name you know."
          value={name}
          onInput={setName}
          required
        />
        <div class="row">
          <Button submit>Open</Button>
        </div>
      </Form>
    </Card>
  );
}
