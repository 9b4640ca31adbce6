//! `tenure mfa`, and the second factor of the commands that log in.

mod enroll;
mod entity;
mod prompt;
mod second_factor;

use clap::Subcommand;

pub(super) use self::second_factor::{MfaArgs, with_codes};
use super::common::Context;
use crate::failure::Failure;

/// Subcommands of `tenure mfa`.
#[derive(Subcommand, Debug)]
pub(crate) enum MfaCommand {
    /// Generate a user's secret for a TOTP method, and print its QR code for an authenticator app
    #[command(after_help = enroll::HELP)]
    Enroll(enroll::EnrollArgs),
}

pub(crate) async fn run(command: MfaCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        MfaCommand::Enroll(args) => enroll::run(args, context).await,
    }
}
