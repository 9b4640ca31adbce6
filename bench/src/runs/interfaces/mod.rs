//! Measures the interfaces that the comparison's load does not reach: commands, the agent's
//! templates, long lists, the Python SDK and occasional RSA certificates. Each target is a ratio of
//! two figures from the same run.

mod agent;
mod arguments;
mod bulk_commands;
mod delay_proxy;
mod lists;
mod python;
mod ratio;
mod rsa;
mod server;
mod tls;

use std::path::Path;

use tenure_tests::server_cluster::{Outcome, tenure_binary};

pub use self::arguments::Arguments;
use self::{arguments::Row, ratio::Ratio};
use super::{print_version, temp_dir};
use crate::report::Report;

/// Measures the selected rows, each on new servers.
///
/// # Errors
/// Fails if a server does not start, an operation fails, or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    println!();
    print_version("Tenure", Some(&tenure_binary()?))?;
    print_version("OpenBao", arguments.openbao.as_deref())?;
    print_version("Vault", arguments.vault.as_deref())?;
    print_version("Python", arguments.python.as_deref())?;

    let mut report = Report::default();
    report.start_table("interfaces", &Ratio::COLUMNS);

    for row in &arguments.rows {
        let temp = temp_dir(dir)?;
        for ratio in measure(*row, &arguments, temp.path()).await? {
            ratio.add_to(&mut report);
        }
    }

    report.finish(None)
}

/// Returns a row's results. There are none if it needs a program that is missing.
async fn measure(row: Row, arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    match row {
        Row::Tls => tls::measure(arguments, dir).await,
        Row::Agent => agent::measure(arguments, dir).await,
        Row::KvMove => bulk_commands::measure_kv_move(arguments, dir).await,
        Row::Apply => bulk_commands::measure_apply(arguments, dir).await,
        Row::IdentityLists => lists::measure_identity(arguments, dir).await,
        Row::PkiLists => lists::measure_pki(arguments, dir).await,
        Row::Python => python::measure(arguments, dir).await,
        Row::Rsa => rsa::measure(arguments, dir).await,
    }
}
