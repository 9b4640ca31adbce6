//! Console output. If the reader closes the pipe, the command exits silently.

pub(crate) mod delivery;
pub(crate) mod input;

use std::{
    fs::Metadata,
    io::{self, ErrorKind, IsTerminal, Write},
};

use crate::{
    failure::{Failure, code},
    files,
};

/// Standard output and standard error.
pub(crate) struct Console {
    terminal: bool,
    is_stderr_muted: bool,
    may_prompt: bool,
}

impl Console {
    pub(crate) fn new() -> Self {
        Self {
            terminal: io::stdout().is_terminal(),
            is_stderr_muted: false,
            may_prompt: true,
        }
    }

    /// Creates a console for a command that writes binary data to `output`. If standard error is
    /// the same file, as after `2>&1`, its messages are dropped so that they cannot corrupt the data.
    pub(crate) fn avoiding(output: &Metadata) -> Self {
        let stderr = files::duplicate(io::stderr()).and_then(|file| file.metadata());

        Self {
            is_stderr_muted: stderr
                .is_ok_and(|stderr| files::identity(&stderr) == files::identity(output)),
            ..Self::new()
        }
    }

    /// Returns whether standard output is a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        self.terminal
    }

    /// Makes every later prompt fail, for `-non-interactive`.
    pub(crate) fn forbid_prompts(&mut self) {
        self.may_prompt = false;
    }

    /// Returns whether prompts are allowed.
    pub(crate) fn may_prompt(&self) -> bool {
        self.may_prompt
    }

    /// Writes text to standard output without adding a newline.
    pub(crate) fn print(&mut self, text: &str) -> Result<(), Failure> {
        self.bytes(text.as_bytes())
    }

    /// Writes raw bytes to standard output.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        let written = out.write_all(bytes).and_then(|()| out.flush());
        match written {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(Failure::quiet(code::OK)),
            Err(error) => Err(Failure::local(format!(
                "Error writing to standard output: {error}"
            ))),
        }
    }

    /// Writes a line to standard output.
    pub(crate) fn line(&mut self, text: &str) -> Result<(), Failure> {
        self.print(&format!("{text}\n"))
    }

    /// Writes a line to standard error. Write errors are ignored: there is nowhere to report them.
    pub(crate) fn error(&mut self, text: &str) {
        if !self.is_stderr_muted {
            let _ = writeln!(io::stderr().lock(), "{text}");
        }
    }
}
