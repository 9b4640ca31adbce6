//! `tenure operator`: cluster administration.

mod cluster_version;
mod fence;
mod generate_root;
pub(super) mod http_request;
mod init;
mod join;
mod key_share;
mod key_status;
mod members;
mod metrics;
mod pgp_key;
mod raft;
mod recover;
mod recovery_unseal;
mod rekey;
mod rotate;
mod rotate_config;
mod seal;
mod snapshot;
mod step_down;
mod unseal;
mod verify;

use clap::Subcommand;

use super::common::Context;
use crate::failure::Failure;

/// Subcommands of `tenure operator`.
#[derive(Subcommand, Debug)]
pub(crate) enum OperatorCommand {
    /// Initialize a new cluster. Prints the unseal keys and the initial root token, only once
    Init(init::InitArgs),
    /// Submit an unseal key. The server unseals once it has the threshold number of keys
    Unseal(unseal::UnsealArgs),
    /// Seal a server and erase its encryption keys from memory
    Seal(seal::SealArgs),
    /// Rotate the barrier key. New writes are encrypted with the new key
    Rotate(rotate::RotateArgs),
    /// Print or update the settings for automatic barrier key rotation
    RotateConfig(rotate_config::RotateConfigArgs),
    /// Print the term and install time of the current barrier key
    KeyStatus(key_status::KeyStatusArgs),
    /// Generate new unseal or recovery keys, using a quorum of the current keys
    #[command(alias = "rotate-keys")]
    Rekey(rekey::RekeyArgs),
    /// Generate a root token, using a quorum of unseal or recovery keys
    GenerateRoot(generate_root::GenerateRootArgs),
    /// Allow a quorum of recovery keys to replace the seal if its key is lost
    #[command(subcommand, arg_required_else_help = true)]
    RecoveryUnseal(recovery_unseal::RecoveryUnsealCommand),
    /// Make the active node transfer leadership to another node
    StepDown(step_down::StepDownArgs),
    /// List the cluster's nodes and show which is active
    Members(members::MembersArgs),
    /// Print the cluster version, or raise it after an upgrade
    #[command(subcommand, arg_required_else_help = true)]
    ClusterVersion(cluster_version::ClusterVersionCommand),
    /// Print a server's metrics in Prometheus format
    Metrics(metrics::MetricsArgs),
    /// Manage Raft membership and snapshots
    #[command(subcommand, arg_required_else_help = true)]
    Raft(raft::RaftCommand),
    /// Control lease expiration after a snapshot restore
    #[command(subcommand, arg_required_else_help = true)]
    Expiration(snapshot::ExpirationCommand),
}

pub(crate) async fn run(
    command: OperatorCommand,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    match command {
        OperatorCommand::Init(args) => init::run(args, context).await,
        OperatorCommand::Unseal(args) => unseal::run(args, context).await,
        OperatorCommand::Seal(args) => seal::run(args, context).await,
        OperatorCommand::Rotate(args) => rotate::run(args, context).await,
        OperatorCommand::RotateConfig(args) => rotate_config::run(args, context).await,
        OperatorCommand::KeyStatus(args) => key_status::run(args, context).await,
        OperatorCommand::Rekey(args) => rekey::run(args, context).await,
        OperatorCommand::GenerateRoot(args) => generate_root::run(args, context).await,
        OperatorCommand::RecoveryUnseal(command) => recovery_unseal::run(command, context).await,
        OperatorCommand::StepDown(args) => step_down::run(args, context).await,
        OperatorCommand::Members(args) => members::run(args, context).await,
        OperatorCommand::ClusterVersion(command) => cluster_version::run(command, context).await,
        OperatorCommand::Metrics(args) => metrics::run(args, context).await,
        OperatorCommand::Raft(command) => raft::run(command, context).await,
        OperatorCommand::Expiration(command) => snapshot::expiration(command, context).await,
    }
}
