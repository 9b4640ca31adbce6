import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { fromBase64 } from "../lib/base64";

const SIZE_PIXELS = 200;

/** Draws a base64 PNG on a canvas, because the CSP allows no data URLs. */
export function QrCode({ png }: { png: string }): ComponentChildren {
  const canvas = useRef<HTMLCanvasElement>(null);

  useEffect(() => {
    void createImageBitmap(new Blob([fromBase64(png)])).then((image) =>
      canvas.current?.getContext("2d")?.drawImage(image, 0, 0, SIZE_PIXELS, SIZE_PIXELS),
    );
  }, [png]);

  return (
    <canvas ref={canvas} class="qr-code" width={SIZE_PIXELS} height={SIZE_PIXELS} role="img" aria-label="QR code" />
  );
}
