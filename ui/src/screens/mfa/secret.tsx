// Shows a new TOTP secret, which the server returns only once.
import type { ComponentChildren } from "preact";
import { Button } from "../../components/controls";
import { Dialog } from "../../components/dialog";
import { QrCode } from "../../components/qr-code";
import { Notice } from "../../components/states";
import { Facts, SecretValue } from "../../components/values";
import { useUnsavedWarning } from "../../lib/router";

const DISCARD_QUESTION = "The MFA secret cannot be shown again. Close it?";

export interface TotpSecret {
  /** An otpauth URL. */
  url: string;
  /** A PNG in base64. Empty if the method's `qr_size` is 0. */
  barcode: string;
}

interface Props {
  secret: TotpSecret;
  /** The entity's name, unless it is the signed-in user. */
  owner?: string;
  onClose: () => void;
}

export function TotpSecretDialog({ secret: { url, barcode }, owner, onClose }: Props): ComponentChildren {
  useUnsavedWarning(true, DISCARD_QUESTION);

  const query = new URL(url).searchParams;
  const settings = `${query.get("algorithm") ?? "SHA1"}, ${query.get("digits") ?? 6} digits, every ${query.get("period") ?? 30} seconds`;

  return (
    <Dialog
      title={owner ? `MFA secret of ${owner}` : "Your MFA secret"}
      onClose={() => confirm(DISCARD_QUESTION) && onClose()}
    >
      <Notice tone="warning">
        Add this secret to {owner ? "the user's" : "your"} authenticator app now. It is shown only once.
      </Notice>
      {barcode && <QrCode png={barcode} />}
      <Facts
        facts={[
          ["Setup key", <SecretValue name="setup key" value={query.get("secret") ?? ""} />],
          ["Settings", settings],
          ["URL", <SecretValue name="URL" value={url} />],
        ]}
      />
      <div class="row end">
        <Button variant="primary" onClick={onClose}>
          Done
        </Button>
      </div>
    </Dialog>
  );
}
