// Replaces responses, for states that a test cannot cheaply put a server in.
import { create, type DescMessage, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import type { Page } from "playwright-core";
import { see } from "./browser";

/** Responds to every later call of an RPC with `response`. */
export async function replaceResponse<Schema extends DescMessage>(
  page: Page,
  method: string,
  schema: Schema,
  response: MessageInitShape<Schema>,
): Promise<void> {
  const frame = (flags: number, payload: Uint8Array) =>
    Buffer.from([flags, 0, payload.length >> 16, payload.length >> 8, payload.length, ...payload]);
  const body = Buffer.concat([
    frame(0, toBinary(schema, create(schema, response))),
    frame(128, Buffer.from("grpc-status:0")),
  ]);

  await page.route(`**/${method}`, (route) => route.fulfill({ contentType: "application/grpc-web+proto", body }));
}

/** Makes the page find its node sealed while `meanwhile` runs. */
export async function whileSealed(page: Page, meanwhile?: () => Promise<void>): Promise<void> {
  const url = "**/v1/sys/seal-status";
  await page.route(url, (route) => route.fulfill({ json: { type: "shamir", initialized: true, sealed: true } }));
  await see(page, "This node is sealed");
  await meanwhile?.();

  await page.unroute(url);
}
