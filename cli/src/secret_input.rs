//! Reads secrets from standard input, a file or a hidden prompt. A secret passed as an argument is
//! accepted with a warning, because other processes can read the argument list.

use std::{
    fs::File,
    io::{self, BufRead, IsTerminal, Read},
    path::{Path, PathBuf},
};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use tenure_client::Secret;
use tenure_core::types::text;
use zeroize::Zeroizing;

use crate::{console::Console, failure::Failure};

/// The maximum size of a secret read from a file or standard input.
const SECRET_BYTES_MAX: u64 = 64 << 10;

/// The source of a secret.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// The argument itself.
    Argument(Secret),
    /// `-`: standard input, or a prompt if that is a terminal.
    Stdin,
    /// `@path`: a file.
    File(PathBuf),
}

impl Source {
    /// Parses an argument that is a secret, `-` or `@file`. `label` names the secret in errors.
    pub(crate) fn parse(argument: &str, label: &str) -> Result<Self, Failure> {
        match argument.strip_prefix('@') {
            Some("") => Err(Failure::local(format!(
                "Error: missing file name after @ ({label})"
            ))),
            Some(path) => Ok(Self::File(PathBuf::from(path))),
            None if argument == "-" => Ok(Self::Stdin),
            None if argument.is_empty() => Err(Failure::local(format!("Error: {label} is empty"))),
            None => Ok(Self::Argument(Secret::new(argument))),
        }
    }

    /// Reads the secret and trims surrounding whitespace.
    pub(crate) async fn read(&self, label: &str, console: &mut Console) -> Result<Secret, Failure> {
        let secret = match self {
            Self::Argument(secret) => {
                warn_secret_in_argument(label, console);
                Secret::new(secret.expose().trim())
            }
            Self::Stdin if io::stdin().is_terminal() => prompt(label, console).await?,
            Self::Stdin => {
                let read = blocking(|| read_all(io::stdin().lock()));
                read.await
                    .map_err(|error| read_error(label, "standard input", &error))?
            }
            Self::File(path) => read_file(path, label)?,
        };
        if secret.is_empty() {
            return Err(Failure::local(format!("Error: {label} is empty")));
        }
        Ok(secret)
    }

    /// Reads the secret's bytes without trimming. On a terminal, reads one line.
    pub(crate) async fn read_bytes(
        &self,
        label: &str,
        console: &mut Console,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        match self {
            Self::Argument(secret) => {
                warn_secret_in_argument(label, console);
                Ok(Zeroizing::new(secret.expose().as_bytes().to_vec()))
            }
            Self::Stdin if io::stdin().is_terminal() => {
                let line = prompt_untrimmed(label, console).await?;
                Ok(Zeroizing::new(line.expose().as_bytes().to_vec()))
            }
            Self::Stdin => {
                let read = tokio::task::spawn_blocking(|| read_all_bytes(io::stdin().lock()));
                read.await
                    .unwrap_or_else(|error| Err(io::Error::other(error)))
                    .map_err(|error| read_error(label, "standard input", &error))
            }
            Self::File(path) => File::open(path)
                .and_then(read_all_bytes)
                .map_err(|error| read_error(label, &path.display().to_string(), &error)),
        }
    }
}

/// Reads a password from `source`, or prompts for it. Strips only a byte order mark and the
/// trailing newline, because other whitespace may be part of the password.
pub(crate) async fn password(
    source: Option<Source>,
    console: &mut Console,
) -> Result<Secret, Failure> {
    let label = "Password";
    let Some(source) = source else {
        return prompt_untrimmed(label, console).await;
    };
    let bytes = source.read_bytes(label, console).await?;
    let text = text::from_utf8(&bytes)
        .map_err(|error| Failure::local(format!("Error reading {label}: {error}")))?;
    Ok(strip_newline(text::without_bom(text)))
}

/// Warns that a secret was passed as an argument.
fn warn_secret_in_argument(label: &str, console: &mut Console) {
    console.error(&format!(
        "WARNING! {label} was passed on the command line, where other users of this machine \
         can read it. Use - to read it from standard input, or @file."
    ));
}

/// Prompts for a secret on the terminal, with echo off.
pub(crate) async fn prompt(label: &str, console: &mut Console) -> Result<Secret, Failure> {
    let line = prompt_untrimmed(label, console).await?;
    Ok(trimmed(line.expose()))
}

/// Like [`prompt`], but keeps surrounding whitespace, which may be part of a password.
async fn prompt_untrimmed(label: &str, console: &mut Console) -> Result<Secret, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::local(format!(
            "Error: cannot prompt for {label}: standard input is not a terminal.\nUse - to \
             read it from standard input, or @file to read it from a file."
        )));
    }

    let failed = |error: &io::Error| read_error(label, "the terminal", error);
    let echo = EchoOff::new().map_err(|error| failed(&error))?;
    eprint_prompt(label);
    let line = blocking(|| {
        let mut line = Zeroizing::new(String::new());
        io::stdin().lock().read_line(&mut line)?;
        Ok(strip_newline(&line))
    })
    .await;
    drop(echo);

    // The typed newline was not echoed.
    console.error("");
    line.map_err(|error| failed(&error))
}

/// Writes the prompt to standard error, so that standard output can be piped.
fn eprint_prompt(label: &str) {
    use std::io::Write;
    let mut err = io::stderr().lock();
    let _ = write!(err, "{label} (will be hidden): ").and_then(|()| err.flush());
}

/// Runs a blocking read on another thread, so that the runtime can still handle Ctrl-C.
async fn blocking<F>(read: F) -> io::Result<Secret>
where
    F: FnOnce() -> io::Result<Secret> + Send + 'static,
{
    tokio::task::spawn_blocking(read)
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
}

fn read_file(path: &Path, label: &str) -> Result<Secret, Failure> {
    File::open(path)
        .and_then(read_all)
        .map_err(|error| read_error(label, &path.display().to_string(), &error))
}

fn read_all(reader: impl Read) -> io::Result<Secret> {
    let bytes = read_all_bytes(reader)?;
    Ok(trimmed(text::from_utf8(&bytes).map_err(io::Error::other)?))
}

fn read_all_bytes(reader: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    reader.take(SECRET_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > SECRET_BYTES_MAX {
        return Err(io::Error::other("input exceeds 64 KiB"));
    }
    Ok(bytes)
}

/// Strips the byte order mark and the newline that editors and `echo` add, and other surrounding whitespace.
fn trimmed(text: &str) -> Secret {
    Secret::new(text::trim(text))
}

fn strip_newline(text: &str) -> Secret {
    let text = text.strip_suffix('\n').unwrap_or(text);
    Secret::new(text.strip_suffix('\r').unwrap_or(text))
}

fn read_error(label: &str, source_name: &str, error: &io::Error) -> Failure {
    Failure::local(format!("Error reading {label} from {source_name}: {error}"))
}

/// Disables terminal echo until dropped, which also happens on Ctrl-C.
struct EchoOff(Termios);

impl EchoOff {
    fn new() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut hidden = before.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Flush, &hidden)?;
        Ok(Self(before))
    }
}

impl Drop for EchoOff {
    fn drop(&mut self) {
        // This fails only if the terminal has been closed.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn argument_is_a_secret_stdin_or_a_file() {
        let mut console = Console::new();
        let argument = Source::parse("hvs.canary", "the token").unwrap();
        assert!(!format!("{argument:?}").contains("canary"));
        let secret = argument.read("the token", &mut console).await.unwrap();
        assert_eq!(secret.expose(), "hvs.canary");
        assert!(Source::parse("@", "the token").is_err());
        assert!(Source::parse("", "the token").is_err());
        assert!(matches!(Source::parse("-", "x"), Ok(Source::Stdin)));
        let file = Source::parse("@a b", "the token").unwrap();
        assert!(matches!(file, Source::File(path) if path == Path::new("a b")));
    }

    #[tokio::test]
    async fn files_are_trimmed_and_size_limited() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let mut console = Console::new();
        let source = Source::File(path.clone());
        assert!(source.read("the token", &mut console).await.is_err());
        std::fs::write(&path, "\u{feff}hvs.x\r\n").unwrap();
        let secret = source.read("the token", &mut console).await.unwrap();
        assert_eq!(secret.expose(), "hvs.x");
        std::fs::write(&path, "\u{feff} a b \r\n").unwrap();
        let password = password(Some(source.clone()), &mut console).await.unwrap();
        assert_eq!(password.expose(), " a b ");
        std::fs::write(&path, "\n").unwrap();
        assert!(source.read("the token", &mut console).await.is_err());
        std::fs::write(&path, vec![b'a'; 70 << 10]).unwrap();
        assert!(source.read("the token", &mut console).await.is_err());
        std::fs::write(&path, [0xff, 0xfe]).unwrap();
        assert!(source.read("the token", &mut console).await.is_err());
    }
}
