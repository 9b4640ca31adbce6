//! `tenure lease revoke -prefix -recursive`.

use futures_util::{StreamExt, stream};
use tenure_client::Client;
use tenure_proto::PREFIX_NOT_MATCHED;

use super::super::coverage::Coverage;
use crate::{
    console::Console,
    failure::Failure,
    output::print_warnings,
    progress::{Progress, Unit},
};

/// Each revocation waits for its databases, so one that is unreachable must not hold up the others.
const CONCURRENT_NAMESPACES: usize = 16;

/// Revokes in the client's own namespace last, because that can revoke the caller's token.
pub(super) async fn run(
    client: &Client,
    prefix: &str,
    console: &mut Console,
) -> Result<u8, Failure> {
    let mut coverage = Coverage::new(true);
    let mut descendants = coverage.descendants(client).await?;
    descendants.reverse();

    let progress = Progress::start("Revoking", Unit::Scan("namespaces"));
    let mut covered = 0;
    let mut has_matched = false;
    for clients in [&descendants[..], std::slice::from_ref(client)] {
        let mut results = stream::iter(clients)
            .map(async |client| (client, client.revoke_prefix_with_response(prefix).await))
            .buffer_unordered(CONCURRENT_NAMESPACES);

        while let Some((client, result)) = results.next().await {
            progress.counter().add_page(1, None);

            match result {
                Ok(mut response) => {
                    // Most namespaces have no such leases, so that is reported only if none has.
                    let count = response.warnings.len();
                    response.warnings.retain(|text| text != PREFIX_NOT_MATCHED);
                    has_matched |= response.warnings.len() == count;

                    covered += 1;
                    coverage.add_warnings(client, response.warnings);
                }
                Err(error) if coverage.has_no_leases(client, &error) => covered += 1,
                Err(error) => coverage.add_failure(client, &error),
            }
        }
    }
    drop(progress);

    if !has_matched && coverage.is_complete() {
        coverage.warnings.push(PREFIX_NOT_MATCHED.to_owned());
    }
    print_warnings(&coverage.warnings, console);
    console.line(&if coverage.is_complete() {
        format!("Success! Revoked the leases under the prefix (if any existed) in {covered} namespace(s)")
    } else {
        format!("Revoked the leases under the prefix (if any existed) in only {covered} namespace(s)")
    })?;

    Ok(coverage.finish(console))
}
