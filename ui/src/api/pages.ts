// Lists a path in pages. A single HTTP list drops its details once they exceed the size limit of a response.
import { SecretsService } from "../gen/tenure/v1/secrets_pb";
import { orElse } from "./errors";
import { client } from "./grpc";

const PAGE_ROWS = 500;

/** Returns each key, with its details if the server provides them. */
export async function listInPages<Info>(path: string, signal: AbortSignal): Promise<Map<string, Info | undefined>> {
  const entries = new Map<string, Info | undefined>();
  let pageToken = "";

  do {
    const request = client(SecretsService).list({ path, pageSize: PAGE_ROWS, pageToken }, { signal });
    // Only on the first page does "not found" mean an empty list.
    const page = await (pageToken === "" ? orElse(request, undefined, "not-found") : request);
    if (!page) break;

    for (const key of page.keys) entries.set(key, undefined);
    for (const [key, info] of Object.entries(page.keyInfo)) entries.set(key, JSON.parse(info) as Info);
    pageToken = page.nextPageToken;
  } while (pageToken !== "");

  return entries;
}
