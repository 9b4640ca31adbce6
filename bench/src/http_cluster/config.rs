//! A node's configuration file. Timing and limits are each server's defaults.

use std::{fs, net::SocketAddr, path::PathBuf};

use tenure_tests::server_cluster::Outcome;

use super::{Certificates, Product};

/// The name of the audit log in a node's directory.
pub const AUDIT_LOG: &str = "audit.log";

/// The settings of one node.
pub struct NodeConfig<'a> {
    pub product: Product,
    pub number: usize,
    pub dir: PathBuf,
    pub api: SocketAddr,
    pub peer: SocketAddr,
    /// The client address of the node to join.
    pub leader: Option<SocketAddr>,
    /// If set, the node uses TLS and a file audit device.
    pub certificates: Option<&'a Certificates>,
}

impl NodeConfig<'_> {
    /// Creates the node's directory and configuration file, and returns the file's path.
    pub fn write(&self) -> Outcome<PathBuf> {
        let failed = |error: std::io::Error| format!("{}: {error}", self.dir.display());
        fs::create_dir_all(self.dir.join("raft")).map_err(failed)?;

        let path = self.dir.join("server.hcl");
        fs::write(&path, self.render()).map_err(failed)?;
        Ok(path)
    }

    fn render(&self) -> String {
        let Self {
            number, api, peer, ..
        } = self;
        let dir = self.dir.display();

        let tls_dir = self.certificates.map(|files| files.dir.display());
        let scheme = if tls_dir.is_some() { "https" } else { "http" };
        let tls = match &tls_dir {
            Some(dir) => {
                format!("tls_cert_file = \"{dir}/server.crt\"\ntls_key_file = \"{dir}/server.key\"")
            }
            None => "tls_disable = true".to_owned(),
        };

        let trust = tls_dir.map_or_else(String::new, |dir| {
            format!("leader_ca_cert_file = \"{dir}/ca.crt\"")
        });
        let join = self.leader.map_or_else(String::new, |leader| {
            format!("retry_join {{\nleader_api_addr = \"{scheme}://{leader}\"\n{trust}\n}}")
        });

        let extra = if self.product == Product::Vault {
            "disable_mlock = true".to_owned()
        } else if self.certificates.is_some() {
            let options = format!("options {{\nfile_path = \"{dir}/{AUDIT_LOG}\"\n}}");
            format!("audit \"file\" \"file\" {{\n{options}\n}}")
        } else {
            String::new()
        };

        format!(
            r#"storage "raft" {{
  path = "{dir}/raft"
  node_id = "node-{number}"
  {join}
}}
listener "tcp" {{
  address = "{api}"
  cluster_address = "{peer}"
  {tls}
}}
api_addr = "{scheme}://{api}"
cluster_addr = "https://{peer}"
{extra}
"#
        )
    }
}
