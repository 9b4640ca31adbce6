// Starts the OpenLDAP server of tests/ldap.
import { spawn } from "node:child_process";
import { resolve } from "node:path";
import { createInterface } from "node:readline";

/** Returns the settings of the ldap auth method for the server. */
export async function startDirectory(): Promise<{ config: Record<string, string>; close: () => void }> {
  const env = { ...process.env, PYTHONPATH: resolve("../tests/launcher") };
  const server = spawn("python3", ["-B", resolve("../tests/ldap/directory.py")], {
    env,
    stdio: ["pipe", "pipe", "inherit"],
  });
  for await (const line of createInterface({ input: server.stdout })) {
    return { config: JSON.parse(line) as Record<string, string>, close: () => server.stdin.end() };
  }
  throw new Error("slapd did not start");
}
