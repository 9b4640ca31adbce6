//! The `tenure` binary. The implementation is in the library crate.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(tenure_cli::main(std::env::args_os()))
}
