// Starts PostgreSQL on loopback. Its superuser is `admin`.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts, until } from "./servers";

const INSTALLATIONS = "/usr/lib/postgresql";
const NOBODY = 65534;
const ADMIN = { username: "admin", password: "admin-password" };

export interface Postgres {
  /** The settings of a database engine's connection. */
  connection: Record<string, string>;
  /** Runs statements, and returns their output. Throws if the login or a statement fails. */
  sql: (statements: string, user?: typeof ADMIN) => string;
  close: () => Promise<void>;
}

export async function startPostgres(): Promise<Postgres> {
  const version = Math.max(...readdirSync(INSTALLATIONS).map(Number));
  const program = (name: string) => join(INSTALLATIONS, String(version), "bin", name);
  const [port = 0] = await freePorts(1);
  const cwd = mkdtempSync(join(tmpdir(), "tenure-console-postgres-"));

  // PostgreSQL does not run as root.
  const owner = process.getuid?.() === 0 ? { uid: NOBODY, gid: NOBODY } : undefined;
  if (owner) chownSync(cwd, NOBODY, NOBODY);

  const options = { cwd, env: {}, ...owner };
  writeFileSync(join(cwd, "password"), ADMIN.password);
  execFileSync(program("initdb"), ["-N", "-Ascram-sha-256", "-Uadmin", "--pwfile=password", "data"], options);

  const settings = ["-D", "data", "-F", "-h", "127.0.0.1", "-p", String(port), "-k", ""];
  const server = spawn(program("postgres"), settings, { ...options, stdio: "ignore" });
  const stop = () => server.kill("SIGQUIT");
  process.on("exit", stop);

  const address = `127.0.0.1:${port}/postgres?sslmode=disable`;
  const sql = (statements: string, { username, password } = ADMIN) =>
    execFileSync(program("psql"), ["-XAtc", statements, `postgresql://${address}`], {
      env: { PGUSER: username, PGPASSWORD: password },
      encoding: "utf8",
      stdio: "pipe",
    }).trim();
  await until("PostgreSQL accepts logins", () => sql("SELECT 1"));

  return {
    connection: {
      plugin_name: "postgresql-database-plugin",
      connection_url: `postgresql://{{username}}:{{password}}@${address}`,
      ...ADMIN,
    },
    sql,
    async close() {
      if (stop()) await once(server, "exit");
      rmSync(cwd, { recursive: true, force: true });
    },
  };
}
