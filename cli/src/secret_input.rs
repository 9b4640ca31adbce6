//! Reads secrets from standard input, a file or a hidden prompt. A secret passed as an argument is
//! accepted with a warning, because other processes can read the argument list.

use std::{
    fs::File,
    io::{self, IsTerminal},
    path::PathBuf,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_client::Secret;
use tenure_core::types::text;
use zeroize::Zeroizing;

use crate::{
    console::{Console, input},
    failure::Failure,
};

/// The maximum size of a secret read from a file, standard input or a prompt.
const SECRET_BYTES_MAX: usize = 64 << 10;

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
        let bytes = self.read_bytes(label, console).await?;
        let text = text::decode(&bytes).map_err(|error| read_error(label, &self.name(), error))?;

        let secret = trimmed(&text);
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
            Self::Stdin => read_all(input::stdin())
                .await
                .map_err(|error| read_error(label, &self.name(), error)),
            Self::File(path) => read_all(File::open(path))
                .await
                .map_err(|error| read_error(label, &self.name(), error)),
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Argument(_) => "the command line".to_owned(),
            Self::Stdin => "standard input".to_owned(),
            Self::File(path) => path.display().to_string(),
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
    let text = text::decode(&bytes)
        .map_err(|error| Failure::local(format!("Error reading {label}: {error}")))?;
    Ok(strip_newline(&text))
}

/// Returns an error that does not repeat `argument`, if that invalid argument looks like a key share.
pub(crate) fn misplaced_key_share(argument: &str) -> Option<Failure> {
    let decoded = hex::decode(argument).or_else(|_| STANDARD.decode(argument));

    // A cluster's only share is the key itself. Other shares have one more byte.
    matches!(decoded.ok()?.len(), 32 | 33).then(|| {
        Failure::local(
            "Error: unexpected argument or missing file (not shown, because it may be a key share). \
             Enter key shares at the prompt or on standard input; see -help",
        )
    })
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
    if !console.may_prompt() {
        return Err(Failure::local(format!(
            "Error: cannot prompt for {label}: -non-interactive is set"
        )));
    }

    if !io::stdin().is_terminal() {
        return Err(Failure::local(format!(
            "Error: cannot prompt for {label}: standard input is not a terminal.\nUse - to \
             read it from standard input, or @file to read it from a file."
        )));
    }

    let line = read_line(&format!("{label} (will be hidden): ")).await;

    // The typed newline was not echoed.
    console.error("");
    line.map_err(|error| read_error(label, "the terminal", error))
}

async fn read_line(prompt: &str) -> io::Result<Secret> {
    let line = input::read_hidden_line(prompt, SECRET_BYTES_MAX).await?;
    let line = line.ok_or_else(too_long)?;

    str::from_utf8(&line)
        .map(strip_newline)
        .map_err(|_| io::Error::other("the input is not valid UTF-8"))
}

async fn read_all(file: io::Result<File>) -> io::Result<Zeroizing<Vec<u8>>> {
    let bytes = input::read_to_end(file?, SECRET_BYTES_MAX).await?;
    bytes.ok_or_else(too_long)
}

fn too_long() -> io::Error {
    io::Error::other("input exceeds 64 KiB")
}

/// Strips the byte order mark and the newline that editors and `echo` add, and other surrounding whitespace.
fn trimmed(text: &str) -> Secret {
    Secret::new(text::trim(text))
}

fn strip_newline(text: &str) -> Secret {
    let text = text.strip_suffix('\n').unwrap_or(text);
    Secret::new(text.strip_suffix('\r').unwrap_or(text))
}

fn read_error(label: &str, source_name: &str, error: impl std::fmt::Display) -> Failure {
    Failure::local(format!("Error reading {label} from {source_name}: {error}"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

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
        std::fs::write(&path, b"\xff\xfex\0\r\0\n\0").unwrap();
        let secret = source.read("the token", &mut console).await.unwrap();
        assert_eq!(secret.expose(), "x");
        std::fs::write(&path, "\n").unwrap();
        assert!(source.read("the token", &mut console).await.is_err());
        std::fs::write(&path, vec![b'a'; 70 << 10]).unwrap();
        assert!(source.read("the token", &mut console).await.is_err());
        std::fs::write(&path, [0xff, 0xfe]).unwrap();
        assert!(source.read("the token", &mut console).await.is_err());
    }
}
