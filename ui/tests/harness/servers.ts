// Starts real servers on loopback, and sends them requests as the root token.
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

/** The upper bound for every wait. Debug builds on a busy machine are slow. */
export const TIMEOUT_MILLISECONDS = Number(process.env.TENURE_TEST_CONSOLE_TIMEOUT_SECONDS ?? 60) * 1000;

/** Polls until `condition` returns a truthy value, and returns it. An exception counts as false. */
export async function until<T>(what: string, condition: () => T | Promise<T>): Promise<NonNullable<T>> {
  const deadline = Date.now() + TIMEOUT_MILLISECONDS;
  for (let cause: unknown; ; await sleep(50)) {
    try {
      const value = await condition();
      if (value) return value;
    } catch (error) {
      cause = error;
    }
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`, { cause });
  }
}

export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

export interface Reply<Data> {
  data: Data;
  auth: { client_token: string; accessor: string };
}

const children = new Set<ChildProcess>();
const scratch = mkdtempSync(join(tmpdir(), "tenure-console-"));
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
});

export class Node {
  readonly url: string;
  private child?: ChildProcess;

  constructor(
    readonly name: string,
    port: number,
    private readonly directory: string,
    private readonly command: [string, ...string[]],
  ) {
    this.url = `http://127.0.0.1:${port}`;
  }

  get running(): boolean {
    return this.child !== undefined;
  }

  async start(): Promise<void> {
    const log = join(this.directory, "server.log");
    const output = openSync(log, "a");
    const [binary, ...options] = this.command;
    this.child = spawn(binary, options, {
      cwd: this.directory,
      env: { HOME: this.directory, TMPDIR: this.directory },
      stdio: ["ignore", output, output],
    });
    children.add(this.child);
    await until(`${this.name} responds`, () => this.status()).catch((cause: unknown) => {
      throw new Error(`${this.name} did not start:\n${readFileSync(log, "utf8").slice(-3000)}`, { cause });
    });
  }

  async kill(): Promise<void> {
    const child = this.child;
    this.child = undefined;
    if (child?.kill("SIGKILL")) await once(child, "exit");
  }

  async status(): Promise<{ sealed: boolean; initialized: boolean; standby: boolean }> {
    return (await fetch(`${this.url}/v1/sys/health`)).json() as ReturnType<Node["status"]>;
  }

  /** Returns the text of a response, or throws if it is an error. A string body is sent as it is. */
  async send(method: string, path: string, body?: unknown, token = ""): Promise<string> {
    const text = body === undefined || typeof body === "string" ? body : JSON.stringify(body);
    const response = await fetch(`${this.url}/v1/${path}`, { method, body: text, headers: { "X-Vault-Token": token } });
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
    return response.text();
  }
}

export class Cluster {
  rootToken = "root";
  unsealKeys: string[] = [];

  private constructor(
    readonly binary: string,
    readonly nodes: [Node, ...Node[]],
  ) {}

  /** In `config`, "{directory}" stands for the server's temporary directory. */
  static async dev(binary: string, config = ""): Promise<Cluster> {
    const [port = 0] = await freePorts(1);
    const options = ["-dev", "-dev-root-token-id=root", "-dev-no-store-token", `-dev-listen-address=127.0.0.1:${port}`];
    const directory = mkdtempSync(join(scratch, "dev-"));
    writeFileSync(join(directory, "server.hcl"), config.replaceAll("{directory}", directory));
    const node = new Node("dev", port, directory, [binary, "server", ...options, "-config=server.hcl"]);
    const cluster = new Cluster(binary, [node]);
    await node.start();
    await until("the dev server is ready", () => cluster.read("secret/config"));
    return cluster;
  }

  /** Starts nodes that join each other once the first is initialized. */
  static async uninitialized(binary: string, size: number, stableLeader = false): Promise<Cluster> {
    const ports = await freePorts(2 * size);
    const root = mkdtempSync(join(scratch, "cluster-"));
    const nodes = ports.slice(0, size).map((port, index) => {
      const [name, peer] = [`node${index + 1}`, `127.0.0.1:${ports[size + index]}`];
      const retryJoin = `retry_join {\n leader_api_addr = "http://127.0.0.1:${ports[0]}"\n leader_peer_addr = "127.0.0.1:${ports[size]}"\n}`;
      mkdirSync(join(root, name));
      writeFileSync(
        join(root, name, "server.hcl"),
        `ui = true
         cluster_name = "production"
         api_addr = "http://127.0.0.1:${port}"
         cluster_addr = "${peer}"
         listener "tcp" {
           address = "127.0.0.1:${port}"
           cluster_address = "${peer}"
           tls_disable = true
         }
         storage "raft" {
           path = "data"
           node_id = "${name}"
           ${index === 0 ? "" : retryJoin}
           ${stableLeader ? "performance { election_max_ms = 8000 }" : ""}
         }`,
      );
      return new Node(name, port, join(root, name), [binary, "server", "-config=server.hcl"]);
    });
    await Promise.all(nodes.map((node) => node.start()));
    return new Cluster(binary, nodes as [Node, ...Node[]]);
  }

  /**
   * Starts three unsealed voters. Two of three key shares unseal a node. With `stableLeader`, a stall of
   * a few seconds causes no election, but a failover takes that long.
   */
  static async ofThree(binary: string, stableLeader = false): Promise<Cluster> {
    const cluster = await Cluster.uninitialized(binary, 3, stableLeader);
    const reply = await cluster.nodes[0].send("POST", "sys/init", { secret_shares: 3, secret_threshold: 2 });
    ({ keys: cluster.unsealKeys, root_token: cluster.rootToken } = JSON.parse(reply) as {
      keys: string[];
      root_token: string;
    });
    await cluster.heal();
    await cluster.write("sys/mounts/secret", { type: "kv-v2" });
    return cluster;
  }

  /** Restarts and unseals nodes as needed, and waits until all are voters. */
  async heal(): Promise<void> {
    for (const node of this.nodes) {
      if (!node.running) await node.start();
      await until(`${node.name} is unsealed`, async () => {
        if (!(await node.status()).sealed) return true;
        for (const key of this.unsealKeys.slice(0, 2)) await node.send("POST", "sys/unseal", { key });
        await sleep(300);
        return false;
      });
    }
    await until("all nodes are voters", async () => {
      const { config } = await this.read<{ config: { servers: { voter: boolean }[] } }>(
        "sys/storage/raft/configuration",
      );
      return config.servers.filter((server) => server.voter).length === this.nodes.length;
    });
  }

  private find(standby: boolean): Promise<Node> {
    return until(`a node is ${standby ? "a standby" : "active"}`, async () => {
      for (const node of this.nodes.filter((each) => each.running)) {
        const status = await node.status();
        if (!status.sealed && status.standby === standby) return node;
      }
      return undefined;
    });
  }

  leader(): Promise<Node> {
    return this.find(false);
  }

  standby(): Promise<Node> {
    return this.find(true);
  }

  /** Sends a request to a running node. The caller percent-encodes `path`. */
  send(method: string, path: string, body?: unknown, token = this.rootToken): Promise<string> {
    return (this.nodes.find((node) => node.running) ?? this.nodes[0]).send(method, path, body, token);
  }

  async write<Data = Record<string, unknown>>(path: string, body: unknown = {}, token?: string): Promise<Reply<Data>> {
    return JSON.parse((await this.send("POST", path, body, token)) || "{}") as Reply<Data>;
  }

  async read<Data = Record<string, unknown>>(path: string): Promise<Data> {
    return (JSON.parse(await this.send("GET", path)) as Reply<Data>).data;
  }

  /** Returns a new token with the `default` policy and the given rules. */
  async tokenWith(name: string, policy: string, options: object = {}): Promise<string> {
    await this.write(`sys/policies/acl/${name}`, { policy });
    return (await this.write("auth/token/create", { policies: [name], display_name: name, ...options })).auth
      .client_token;
  }

  /** Runs a command that the console offers in Bash, in a directory that has `files`, and returns its output. */
  shell(command: string, files: Record<string, string> = {}): string {
    const cwd = mkdtempSync(join(scratch, "shell-"));
    symlinkSync(this.binary, join(cwd, "tenure"));
    for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, name), content);
    const env = {
      PATH: `${cwd}:${process.env.PATH}`,
      HOME: cwd,
      TENURE_ADDR: this.nodes[0].url,
      TENURE_TOKEN: this.rootToken,
    };
    return execFileSync("bash", ["-c", command], { cwd, env, encoding: "utf8" });
  }

  /** Saves a snapshot, and serves it until `close` is called. */
  async openSnapshot(): Promise<{ url: string; token: string; close: () => Promise<void> }> {
    const directory = mkdtempSync(join(scratch, "snapshot-"));
    const file = join(directory, "backup.snap");
    this.shell(`tenure operator raft snapshot save '${file}'`);

    const child = spawn(this.binary, ["operator", "raft", "snapshot", "open", file], { env: { TMPDIR: directory } });
    children.add(child);
    child.stdin.end(`${this.unsealKeys.slice(0, 2).join("\n")}\n`);

    let output = "";
    let errors = "";
    child.stdout.on("data", (chunk: Buffer) => (output += chunk.toString()));
    child.stderr.on("data", (chunk: Buffer) => (errors += chunk.toString()));

    const exported = until("the snapshot opens", () => /ADDR=(\S+)\n.*TOKEN=(\S+)\n/.exec(output));
    const [, url = "", token = ""] = await exported.catch((cause: unknown) => {
      throw new Error(`the snapshot did not open:\n${errors}`, { cause });
    });

    return {
      url,
      token,
      async close() {
        if (child.kill()) await once(child, "exit");
      },
    };
  }

  /** Calls `task` for each index below `count`, 32 at a time. */
  async repeat(count: number, task: (index: number) => Promise<unknown>): Promise<void> {
    let next = 0;
    await Promise.all(
      Array.from({ length: 32 }, async () => {
        while (next < count) await task(next++);
      }),
    );
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
  }
}
