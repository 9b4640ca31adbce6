//! Reads input that may come from a terminal. A terminal in canonical mode silently drops the end
//! of a long line, so this module turns that mode off and handles the editing keys itself.

use std::{
    fs::File,
    io::{self, IsTerminal, Read, Write},
};

use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex as Key, Termios, tcgetattr, tcsetattr,
};
use zeroize::Zeroizing;

use crate::files;

/// The length at which canonical mode starts to drop the bytes of a line.
const CANONICAL_LINE_BYTES: usize = if cfg!(target_os = "linux") {
    4095
} else {
    1023
};

type Bytes = Zeroizing<Vec<u8>>;

/// Returns standard input as an unbuffered file.
pub(crate) fn stdin() -> io::Result<File> {
    files::duplicate(io::stdin())
}

/// Reads a file or a pipe to its end, or a terminal up to Ctrl-D. Returns `None` if the input
/// exceeds `limit` bytes.
pub(crate) async fn read_to_end(file: File, limit: usize) -> io::Result<Option<Bytes>> {
    if file.is_terminal() {
        let (_restore, editor) = Editor::open(file, Mode::Document)?;
        let _ = io::stderr().write_all(
            b"Reading from the terminal. Press Ctrl-D to finish, twice if the line is not empty.\n",
        );

        return blocking(move || editor.read(limit)).await;
    }

    blocking(move || {
        let mut bytes = Bytes::default();
        file.take(limit as u64 + 1).read_to_end(&mut bytes)?;

        Ok((bytes.len() <= limit).then_some(bytes))
    })
    .await
}

/// Prompts on standard error, and reads one line from the terminal without echo. Returns `None` if
/// the line exceeds `limit` bytes.
pub(crate) async fn read_hidden_line(prompt: &str, limit: usize) -> io::Result<Option<Bytes>> {
    let (_restore, editor) = Editor::open(stdin()?, Mode::HiddenLine)?;
    let _ = io::stderr().write_all(prompt.as_bytes());

    blocking(move || editor.read(limit)).await
}

/// Runs a read on another thread, so that the runtime can still handle Ctrl-C.
async fn blocking<F>(read: F) -> io::Result<Option<Bytes>>
where
    F: FnOnce() -> io::Result<Option<Bytes>> + Send + 'static,
{
    tokio::task::spawn_blocking(read).await?
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    HiddenLine,
    Document,
}

/// Restores a terminal's settings when dropped, which also happens on Ctrl-C.
struct RestoreGuard(File, Termios);

impl Drop for RestoreGuard {
    fn drop(&mut self) {
        // This fails only if the terminal has been closed.
        let _ = tcsetattr(&self.0, OptionalActions::Now, &self.1);
    }
}

/// A line editor with the keys of canonical mode.
struct Editor {
    terminal: File,
    original: Termios,
    mode: Mode,
    /// The number of unread bytes that arrived in canonical mode.
    typed_ahead: u64,
    text: Bytes,
    /// The offset in `text` before which nothing can be erased.
    line_start: usize,
}

impl Editor {
    fn open(terminal: File, mode: Mode) -> io::Result<(RestoreGuard, Self)> {
        let original = tcgetattr(&terminal)?;
        let restore = RestoreGuard(terminal.try_clone()?, original.clone());

        let mut settings = original.clone();
        settings.local_modes -= LocalModes::ICANON | LocalModes::ECHOCTL | LocalModes::IEXTEN;
        settings.special_codes[Key::VMIN] = 1;
        settings.special_codes[Key::VTIME] = 0;
        // After Ctrl-Z, the shell would resume the command in canonical mode.
        settings.special_codes[Key::VSUSP] = libc::_POSIX_VDISABLE;

        let typed_ahead = if mode == Mode::HiddenLine {
            settings.local_modes -= LocalModes::ECHO;
            tcsetattr(&terminal, OptionalActions::Flush, &settings)?;
            0
        } else {
            tcsetattr(&terminal, OptionalActions::Now, &settings)?;
            rustix::io::ioctl_fionread(&terminal)?
        };

        let editor = Self {
            typed_ahead,
            terminal,
            original,
            mode,
            text: Bytes::default(),
            line_start: 0,
        };

        Ok((restore, editor))
    }

    fn read(mut self, limit: usize) -> io::Result<Option<Bytes>> {
        while self.read_key()? {
            if self.text.len() > limit {
                self.discard_paste()?;
                return Ok(None);
            }
        }

        if self.mode == Mode::HiddenLine && self.discard_paste()? {
            return Err(io::Error::other(
                "several lines were pasted, but the prompt takes one; use @file or a pipe",
            ));
        }

        Ok(Some(self.text))
    }

    /// Applies the next key, and returns whether the input continues.
    fn read_key(&mut self) -> io::Result<bool> {
        let is_typed_ahead = self.typed_ahead > 0;
        let byte = self.next_byte()?;

        // Linux queues the Ctrl-D of canonical mode as a zero.
        if self.is_key(byte, Key::VEOF) || (is_typed_ahead && byte == 0) {
            let continues = !self.line().is_empty();
            self.line_start = self.text.len();
            return Ok(continues);
        }

        match byte {
            b'\n' if self.mode == Mode::HiddenLine => return Ok(false),
            b'\n' => {
                self.text.push(byte);
                self.line_start = self.text.len();
            }
            _ if self.is_key(byte, Key::VERASE) => self.erase_character(),
            _ if self.is_key(byte, Key::VKILL) => self.erase_while(|_| true),
            _ if self.is_key(byte, Key::VWERASE) => {
                self.erase_while(u8::is_ascii_whitespace);
                self.erase_while(|byte| !byte.is_ascii_whitespace());
            }
            _ if self.is_key(byte, Key::VLNEXT) => {
                let literal = self.next_byte()?;
                self.text.push(literal);
            }
            _ if self.is_key(byte, Key::VSUSP) || self.is_key(byte, Key::VREPRINT) => {}
            _ => self.text.push(byte),
        }

        if is_typed_ahead && self.line().len() >= CANONICAL_LINE_BYTES {
            self.discard_paste()?;
            return Err(io::Error::other(
                "a long line was pasted before the command was ready, so the terminal may have \
                 truncated it; run the command again, and then paste",
            ));
        }

        Ok(true)
    }

    /// Reads only one byte, because anything after the end of the input belongs to the shell.
    fn next_byte(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        self.terminal.read_exact(&mut byte)?;
        self.typed_ahead = self.typed_ahead.saturating_sub(1);

        Ok(byte[0])
    }

    fn is_key(&self, byte: u8, key: Key) -> bool {
        byte != libc::_POSIX_VDISABLE && byte == self.original.special_codes[key]
    }

    fn line(&self) -> &[u8] {
        &self.text[self.line_start..]
    }

    fn erase_while(&mut self, matches: fn(&u8) -> bool) {
        while self.line().last().is_some_and(matches) {
            self.erase_character();
        }
    }

    fn erase_character(&mut self) {
        if self.line().is_empty() {
            return;
        }

        // Skip UTF-8 continuation bytes.
        let start = self.line().iter().rposition(|byte| byte & 0xc0 != 0x80);
        self.text.truncate(self.line_start + start.unwrap_or(0));

        if self.mode == Mode::Document && self.original.local_modes.contains(LocalModes::ECHO) {
            let _ = self.terminal.write_all(b"\x08 \x08");
        }
    }

    /// Discards input until it pauses for 100 ms, so that the shell does not run the rest of a
    /// paste. Returns whether it had any text.
    fn discard_paste(&mut self) -> io::Result<bool> {
        let mut settings = tcgetattr(&self.terminal)?;
        settings.special_codes[Key::VMIN] = 0;
        settings.special_codes[Key::VTIME] = 1;
        tcsetattr(&self.terminal, OptionalActions::Now, &settings)?;

        let mut buffer = Zeroizing::new([0; 1024]);
        let mut has_text = false;
        loop {
            match self.terminal.read(buffer.as_mut_slice())? {
                0 => return Ok(has_text),
                length => has_text |= buffer[..length].iter().any(|byte| *byte > b' '),
            }
        }
    }
}
