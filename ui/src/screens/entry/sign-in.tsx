import { useState } from "preact/hooks";
import { signIn } from "../../api/token";
import { Button, Form, TextField } from "../../components/controls";
import { ErrorNotice } from "../../components/states";
import { useAction } from "../../lib/hooks";

export function SignIn() {
  const [token, setToken] = useState("");
  const action = useAction();
  return (
    <main class="entry">
      <Form onSubmit={() => action.run(() => signIn(token.trim()))}>
        <h1>Sign in</h1>
        <TextField label="Token" value={token} onInput={setToken} secret required />
        <ErrorNotice error={action.error} />
        <Button submit variant="primary" busy={action.busy}>Sign in</Button>
      </Form>
    </main>
  );
}
