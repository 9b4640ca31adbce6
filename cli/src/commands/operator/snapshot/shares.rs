//! Reads the key shares of a snapshot from hidden prompts or standard input, never from arguments.

use std::{
    io::{self, IsTerminal},
    path::Path,
};

use tenure_client::Secret;
use tenure_core::{barrier::shamir::Share, state::ShareDigests, types::text};

use super::{super::key_share, format_time_ms};
use crate::{
    console::Console,
    failure::Failure,
    files::is_dash,
    secret_input::{Source, prompt},
};

/// How many times a prompt is repeated after a rejected share.
const RETRIES: usize = 2;

/// Fails if the snapshot at `path` is read from standard input.
pub(super) fn check_stdin_is_free(path: &Path) -> Result<(), Failure> {
    if is_dash(path) || path == Path::new("/dev/stdin") {
        return Err(Failure::local(
            "Error: standard input cannot supply both the snapshot and a secret. Pass the snapshot \
             as a file, or with process substitution.",
        ));
    }

    Ok(())
}

/// Reads the shares of one snapshot, and rejects wrong and repeated ones.
pub(super) struct ShareReader<'a> {
    /// Without digests, a wrong share is noticed only when the quorum is combined.
    pub(super) digests: Option<&'a ShareDigests>,
    /// The snapshot's time, which tells the key holders which shares it needs.
    pub(super) time_ms: u64,
}

impl ShareReader<'_> {
    /// Prompts for `needed` shares. Without a terminal, reads one share from every line of standard
    /// input, so that a wrong share after the quorum does not pass unnoticed.
    pub(super) async fn read(
        &self,
        needed: u8,
        console: &mut Console,
    ) -> Result<Vec<Share>, Failure> {
        let mut shares = Vec::new();

        if io::stdin().is_terminal() {
            while shares.len() < usize::from(needed) {
                shares.push(self.prompt_next(needed, &shares, console).await?);
            }
        } else {
            let input = Source::Stdin.read("the key share input", console).await?;
            let lines = input.expose().lines().map(text::trim);
            for line in lines.filter(|line| !line.is_empty()) {
                shares.push(self.check(&Secret::new(line), &shares)?);
            }
        }

        if shares.len() < usize::from(needed) {
            return Err(self.rejected(&format!(
                "{needed} key shares are required, but standard input has {}; put each on its own \
                 line",
                shares.len()
            )));
        }

        Ok(shares)
    }

    /// Prompts for one share. A typo may be corrected if failing would discard other holders' shares.
    async fn prompt_next(
        &self,
        needed: u8,
        earlier: &[Share],
        console: &mut Console,
    ) -> Result<Share, Failure> {
        let label = format!("Key share {} of {needed}", earlier.len() + 1);
        let retries = if earlier.is_empty() { 0 } else { RETRIES };

        for _ in 0..retries {
            let line = prompt(&label, console).await;
            match line.and_then(|line| self.check(&line, earlier)) {
                Ok(share) => return Ok(share),
                Err(failure) => console.error(failure.message().unwrap_or_default()),
            }
        }

        self.check(&prompt(&label, console).await?, earlier)
    }

    fn check(&self, line: &Secret, earlier: &[Share]) -> Result<Share, Failure> {
        let number = earlier.len() + 1;
        if line.is_empty() {
            return Err(self.rejected(&format!("key share {number} is empty")));
        }

        let bytes = key_share::decode(line)
            .map_err(|_| self.rejected(&format!("key share {number} is neither hex nor base64")))?;
        let share = Share::new(bytes.to_vec());

        if earlier.contains(&share) {
            return Err(self.rejected(&format!("key share {number} repeats an earlier share")));
        }
        if self
            .digests
            .is_some_and(|digests| !digests.contains(&share))
        {
            return Err(self.rejected(&format!(
                "key share {number} is not one of its shares. A snapshot needs the shares from the \
                 time it was saved; decrypt a PGP-encrypted share first"
            )));
        }

        Ok(share)
    }

    fn rejected(&self, problem: &str) -> Failure {
        let time = format_time_ms(self.time_ms);
        Failure::local(format!(
            "Error checking key shares against the snapshot of {time}: {problem}"
        ))
    }
}
