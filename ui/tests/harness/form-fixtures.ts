// What the objects behind the generated forms need in order to exist. A form that is not listed needs nothing.
import type { Cluster } from "./servers";

export type Data = Record<string, unknown>;

export interface Fixture {
  /** The object's name, if it is not "one". */
  name?: string;
  /** The fields of a valid object, which the test does not vary. */
  seed?: Data;
  /** Values to enter where the generic sample is not valid. */
  samples?: Data;
}

/** Creates the objects that others refer to. Every address is the server's own, so no request leaves the host. */
export async function prepareFixtures(cluster: Cluster): Promise<Record<string, Fixture>> {
  const { url } = cluster.nodes[0];
  const secureUrl = url.replace("http", "https");
  const create = async (path: string, body: Data = {}) =>
    (await cluster.write<Record<string, string>>(path, body)).data;
  const method = (await create("identity/mfa/method/totp", { issuer: "Example" })).method_id;
  const root = (name: string) =>
    create("pki/root/generate/internal", { common_name: name, issuer_name: name, key_type: "ec" });
  const [first, second] = [await root("first"), await root("second")];
  const leaf = await create("pki/issuer/second/sign-intermediate", {
    csr: (await create("pki/intermediate/generate/exported", { common_name: "revoked", key_type: "ec" })).csr,
    common_name: "revoked",
    ttl: "1h",
  });
  await create("pki/revoke", { serial_number: leaf.serial_number });
  const crl = async (issuer: string) => (await cluster.read(`pki/issuer/${issuer}/crl`)).crl;
  const { accessor } = await cluster.read("sys/auth/userpass");
  const alias = async (kind: string, owner: Data): Promise<Fixture> => {
    const seed = { mount_accessor: accessor, canonical_id: (await create(`identity/${kind}`, owner)).id };
    return {
      name: (await create(`identity/${kind}-alias`, { ...seed, name: "alias" })).id,
      seed: { ...seed, name: "alias" },
      samples: { name: "renamed" },
    };
  };
  const connection = {
    plugin_name: "postgresql-database-plugin",
    connection_url: `postgresql://app:hunter2@${new URL(url).host}/app`,
    verify_connection: false,
  };
  await create("database/config/static", { ...connection, allowed_roles: "adopted" });
  const aws = { access_key: "AKIAEXAMPLE", secret_key: "example", iam_endpoint: url, sts_endpoint: url };
  const jwt = {
    "role/*": { seed: { role_type: "oidc", user_claim: "sub", allowed_redirect_uris: [url] } },
    config: { seed: { jwt_validation_pubkeys: [first.certificate] } },
  };
  const mapping = { seed: { value: "team" }, samples: { value: ["a", "b"] } };
  const passwords = (length: number) => `length = ${length}\nrule "charset" {\n  charset = "abc"\n}\n`;
  return {
    "pki issuer/*": { name: first.issuer_id, seed: { manual_chain: [] } },
    "pki config/issuers": { seed: { default: first.issuer_id }, samples: { default: second.issuer_id } },
    "pki config/urls": { samples: { ocsp_servers: [url], issuing_certificates: [url] } },
    "ssh roles/*": { seed: { key_type: "ca", allow_user_certificates: true } },
    "spiffe role/*": { seed: { template: '{"sub": "/service/{{identity.entity.name}}"}' } },
    "spiffe config": {
      seed: { trust_domain: "example.org", jwt_signing_algorithm: "ES256" },
      samples: { bundle_refresh_hint: "10m", jwt_issuer_url: secureUrl },
    },
    "database roles/*": { seed: { db_name: "one", creation_statements: ["SELECT 1;"] } },
    // Adopting a password needs no database.
    "database static-roles/*": {
      name: "adopted",
      seed: {
        db_name: "static",
        username: "report",
        skip_import_rotation: true,
        password: "pw",
        disable_automated_rotation: true,
      },
    },
    "database config/*": { seed: connection },
    "aws roles/*": {
      seed: { credential_type: "iam_user", iam_groups: ["staff"] },
      samples: { policy_document: '{"Version":"2012-10-17"}', user_path: "/a/" },
    },
    "aws config/root": { seed: aws, samples: { region: "eu-west-1" } },
    "aws config/lease": { seed: { lease: "1h", lease_max: "9h" }, samples: { lease: "2h" } },
    "kubernetes roles/*": {
      seed: { service_account_name: "app", allowed_kubernetes_namespaces: ["shop"] },
      samples: { allowed_kubernetes_namespace_selector: "matchLabels:\n  team: a", name_template: "a-{{random 20}}" },
    },
    "kubernetes config": {
      seed: { kubernetes_host: secureUrl, service_account_jwt: "example" },
      samples: { kubernetes_ca_cert: first.certificate },
    },
    "auth/userpass users/*": { seed: { password: "pw" } },
    ...Object.fromEntries(
      ["jwt", "oidc"].flatMap((type) =>
        Object.entries(jwt).map(([path, fixture]) => [`auth/${type} ${path}`, fixture]),
      ),
    ),
    "auth/kubernetes role/*": { seed: { bound_service_account_names: ["a"], bound_service_account_namespaces: ["b"] } },
    "auth/kubernetes config": {
      seed: { kubernetes_host: secureUrl },
      samples: { kubernetes_ca_cert: first.certificate },
    },
    "auth/cert certs/*": { seed: { certificate: first.certificate } },
    "auth/cert crls/*": { seed: { crl: await crl("first") }, samples: { crl: await crl("second") } },
    "auth/aws role/*": {
      seed: { bound_iam_principal_arn: ["arn:aws:iam::123456789012:role/a"], resolve_aws_unique_ids: false },
    },
    "auth/aws config/client": { seed: aws },
    "auth/github config": { seed: { organization: "example", organization_id: 1, base_url: secureUrl } },
    "auth/github map/teams/*": mapping,
    "auth/github map/users/*": mapping,
    "auth/ldap config": {
      seed: { url: url.replace("http", "ldaps"), userdn: "dc=example" },
      samples: { certificate: first.certificate },
    },
    "auth/ldap users/*": { seed: { groups: ["cn=ops,dc=example", "staff"] } },
    "identity entity/name/*": { seed: { name: "one" } },
    "identity group/name/*": { seed: { name: "one" } },
    "identity entity-alias/id/*": await alias("entity", { name: "aliased" }),
    "identity group-alias/id/*": await alias("group", { name: "aliased", type: "external" }),
    "identity oidc/role/*": { seed: { key: "default" } },
    "identity oidc/config": { samples: { issuer: url } },
    "mfa mfa/method/totp/*": { name: method, seed: { issuer: "Example" } },
    "mfa mfa/login-enforcement/*": {
      seed: { mfa_method_ids: [method], auth_method_types: ["github"] },
      samples: { auth_method_types: ["ldap"] },
    },
    "system quotas/rate-limit/*": { seed: { path: "totp/", rate: 1000 } },
    "system quotas/lease-count/*": { seed: { path: "totp/", max_leases: 5 }, samples: { max_leases: 6 } },
    "system policies/password/*": { seed: { policy: passwords(20) }, samples: { policy: passwords(30) } },
  };
}
