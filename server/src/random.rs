//! The random number generator that the server passes to `core`.

use tenure_core::random::Random;

/// The aws-lc generator, seeded by the operating system.
pub struct SystemRandom;

impl Random for SystemRandom {
    fn fill(&mut self, bytes: &mut [u8]) {
        // Returning without random bytes would make keys and tokens guessable. aws-lc fails only if
        // the operating system's source does.
        if tenure_platform::fill_random(bytes).is_err() {
            tracing::error!("failed to get random bytes from the operating system; aborting");
            std::process::abort();
        }
    }
}
