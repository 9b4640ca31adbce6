//! Parses the `template`, `template_config`, `env_template` and `exec` stanzas.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use tenure_core::hcl::{Element, NodeKind};
use tenure_core::types::duration;
use tenure_edge::config::{
    ConfigError, Configured, MODE_BITS, Section, Value, as_bool, as_group, as_string, as_user,
};

use super::command::Command;
use super::keys;
use super::language::{MissingKeys, TemplateOptions};
use crate::limits::{
    TEMPLATE_ATTEMPTS, TEMPLATE_COMMAND_MS, TEMPLATE_CONNECTIONS, TEMPLATE_INTERVAL_MS,
};

/// The configuration of all templates.
#[derive(Clone, Debug, Default)]
pub struct TemplateConfig {
    /// `template`.
    pub files: Vec<FileTemplate>,
    /// `env_template`: environment variables for the `exec` child process.
    pub variables: Vec<(String, TemplateBody)>,
    /// `exec`.
    pub exec: Option<Exec>,
    /// `template_config`.
    pub settings: Settings,
}

/// The settings shared by `template` and `env_template`.
#[derive(Clone, Debug)]
pub struct TemplateBody {
    /// `source` or `contents`.
    pub text: TemplateSource,
    /// Parsing and evaluation options.
    pub options: TemplateOptions,
    /// `error_fatal`: whether its errors may stop the agent.
    pub fatal: bool,
}

/// The source of a template's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplateSource {
    /// `source`.
    File(PathBuf),
    /// `contents`.
    Inline(String),
}

/// `template`.
#[derive(Clone, Debug)]
pub struct FileTemplate {
    /// The template.
    pub body: TemplateBody,
    /// `destination` and its related keys.
    pub file: Destination,
    /// `command` or `exec`.
    pub command: Option<Command>,
    /// `wait`: the minimum and maximum delay.
    pub wait: Option<(Duration, Duration)>,
}

/// A template's output file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// `destination`.
    pub path: PathBuf,
    /// `create_dest_dirs`.
    pub create_dirs: bool,
    /// `perms`.
    pub mode: Option<u32>,
    /// `user`.
    pub user: Option<u32>,
    /// `group`.
    pub group: Option<u32>,
    /// `backup`.
    pub backup: bool,
}

/// `exec`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exec {
    /// `command`: program and arguments.
    pub command: Vec<String>,
    /// `restart_on_secret_changes`.
    pub restart_on_change: bool,
    /// `restart_stop_signal`.
    pub stop_signal: Signal,
    /// `child_process_stdout`: a file that replaces the agent's standard output.
    pub stdout: Option<PathBuf>,
    /// `child_process_stderr`.
    pub stderr: Option<PathBuf>,
}

/// `template_config`.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// `exit_on_retry_failure`.
    pub exit_on_failure: bool,
    /// The failed reads of a secret after which `exit_on_failure` applies, from `num_retries`.
    pub attempts: u32,
    /// `static_secret_render_interval`.
    pub render_interval: Duration,
    /// `max_connections_per_host`.
    pub max_connections: usize,
    /// `lease_renewal_threshold`.
    pub renewal_threshold: f64,
    /// `watch_secrets`.
    pub watch_secrets: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            exit_on_failure: false,
            attempts: TEMPLATE_ATTEMPTS,
            render_interval: Duration::from_millis(TEMPLATE_INTERVAL_MS),
            max_connections: TEMPLATE_CONNECTIONS,
            renewal_threshold: 0.9,
            watch_secrets: true,
        }
    }
}

impl TemplateConfig {
    /// Returns whether there is nothing to render.
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.exec.is_none()
    }

    /// Parses the template stanzas from one file, and merges them with those of earlier files.
    ///
    /// # Errors
    /// A key is unknown or has an invalid value.
    pub fn read(
        &mut self,
        top: &mut Section,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        for section in top.blocks("template")? {
            self.files.push(parse_file_template(section, warnings)?);
        }
        for section in top.blocks("template_config")? {
            self.settings = parse_settings(section, warnings)?;
        }

        for (name, section) in top.named_stanzas("env_template")? {
            if name.is_empty() || name.contains(['=', '\0']) {
                let problem = "requires a valid variable name: env_template \"NAME\" { … }";
                return Err(section.error("env_template", problem));
            }

            let mut section = section
                .with_table(&keys::ENV_TEMPLATE)
                .without_empty_strings();
            let body = parse_body(&mut section)?;
            section.finish(warnings)?;
            self.variables.push((name, body));
        }

        if let Some(section) = top.block("exec")? {
            if self.exec.is_some() {
                return Err(section.error("exec", "is already defined in another file"));
            }
            self.exec = Some(parse_exec(section, warnings)?);
        }

        Ok(())
    }

    /// Adds environment variables to the templates' commands.
    pub fn set_command_environment(&mut self, variables: &[(&'static str, OsString)]) {
        for command in self
            .files
            .iter_mut()
            .filter_map(|file| file.command.as_mut())
        {
            command.environment = variables.to_vec();
        }
    }

    /// Validates the merged configuration.
    ///
    /// # Errors
    /// Only one of `env_template` and `exec` is set.
    pub fn check(&self) -> Result<(), ConfigError> {
        let (key, problem) = match (self.variables.is_empty(), &self.exec) {
            (false, None) => ("exec", "is required when env_template is set"),
            (true, Some(_)) => ("env_template", "is required when exec is set"),
            _ => return Ok(()),
        };
        Err(ConfigError::Missing { key, problem })
    }
}

fn value<T>(configured: Option<Configured<T>>) -> Option<T> {
    configured.map(|configured| configured.value)
}

fn path(value: &Value) -> Result<PathBuf, String> {
    as_string(value).map(PathBuf::from)
}

fn flag(section: &mut Section, key: &str, default_value: bool) -> Result<bool, ConfigError> {
    Ok(value(section.parse(key, as_bool)?).unwrap_or(default_value))
}

/// Parses a list of strings, which may be empty.
fn string_list(value: &Value) -> Result<Vec<String>, String> {
    let string = |element: &Element| match &element.node.kind {
        NodeKind::Text(word) if word.text.is_empty() => Ok(String::new()),
        _ => as_string(&element.node),
    };
    match &value.kind {
        NodeKind::List(elements, _) => elements.iter().map(string).collect(),
        _ => Err("must be a list of strings".to_owned()),
    }
}

/// Parses a list of names, or a comma-separated string.
fn name_list(value: &Value) -> Result<Vec<String>, String> {
    match &value.kind {
        NodeKind::List(..) => string_list(value),
        _ => Ok(as_string(value)?
            .split(',')
            .map(|name| name.trim().to_owned())
            .collect()),
    }
}

fn parse_body(section: &mut Section) -> Result<TemplateBody, ConfigError> {
    let file = value(section.parse("source", path)?);
    let inline = value(section.parse("contents", as_string)?);
    let text = match (file, inline) {
        (Some(file), None) => TemplateSource::File(file),
        (None, Some(inline)) => TemplateSource::Inline(inline),
        (None, None) => return Err(section.error("source", "is required unless contents is set")),
        _ => return Err(section.error("source", "cannot be combined with contents")),
    };

    let left = value(section.parse("left_delimiter", as_string)?);
    let right = value(section.parse("right_delimiter", as_string)?);
    let missing_keys = match value(section.parse("error_on_missing_key", as_bool)?) {
        Some(true) => MissingKeys::Rejected,
        None => MissingKeys::Testable,
        Some(false) => MissingKeys::Printable,
    };
    let rules = TemplateOptions {
        left,
        right,
        missing_keys,
        denied: value(section.parse("function_denylist", name_list)?).unwrap_or_default(),
        sandbox: value(section.parse("sandbox_path", path)?),
        destination: None,
    };
    let fatal = flag(section, "error_fatal", true)?;

    Ok(TemplateBody {
        text,
        options: rules,
        fatal,
    })
}

fn parse_file_template(
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<FileTemplate, ConfigError> {
    let mut section = section.with_table(&keys::TEMPLATE).without_empty_strings();
    let mut body = parse_body(&mut section)?;
    let denied = value(section.parse("function_blacklist", name_list)?);
    body.options.denied.extend(denied.unwrap_or_default());

    let destination = value(section.parse("destination", path)?);
    let user = value(section.parse("user", as_user)?);
    let group = value(section.parse("group", as_group)?);
    let file = Destination {
        path: destination.ok_or_else(|| section.error("destination", "is required"))?,
        create_dirs: flag(&mut section, "create_dest_dirs", true)?,
        // As in Vault Agent, 0 selects the default.
        mode: section.mode("perms", MODE_BITS)?.filter(|mode| *mode != 0),
        user: user.or(value(section.parse("uid", as_user)?)),
        group: group.or(value(section.parse("gid", as_group)?)),
        backup: section.flag("backup")?,
    };

    let command = parse_template_command(&mut section, warnings)?;
    let wait = if section.has_string("wait") {
        value(section.parse("wait", parse_wait_string)?)
    } else {
        section
            .block("wait")?
            .map(|wait| parse_wait_range(wait, warnings))
            .transpose()?
    };

    section.finish(warnings)?;
    Ok(FileTemplate {
        body,
        file,
        command,
        wait,
    })
}

/// Parses `command`, `command_timeout` and `exec`. As in Vault Agent, `exec` takes precedence.
fn parse_template_command(
    section: &mut Section,
    warnings: &mut Vec<String>,
) -> Result<Option<Command>, ConfigError> {
    let mut words = value(section.parse("command", parse_command)?).flatten();
    let mut timeout = value(section.lenient_duration("command_timeout")?);

    if let Some(exec) = section.block("exec")? {
        let mut exec = exec
            .with_table(&keys::TEMPLATE_EXEC)
            .without_empty_strings();
        let exec_words = value(exec.parse("command", parse_command)?).flatten();
        if words.is_some() && exec_words.is_some() {
            section.warn(&exec.origin(), "command", "is overridden by exec");
        }
        words = exec_words.or(words);
        timeout = value(exec.lenient_duration("timeout")?).or(timeout);

        if !flag(&mut exec, "enabled", true)? {
            return Err(exec.error("enabled", "cannot be false; remove the command instead"));
        }
        exec.finish(warnings)?;
    }

    let timeout = timeout.unwrap_or(Duration::from_millis(TEMPLATE_COMMAND_MS));
    Ok(words.map(|words| Command::new(words, timeout)))
}

/// Parses a command. A string, or a list of one string, runs in a shell. A list that only names a
/// program runs directly, because the image may have no shell. An empty list means no
/// command.
fn parse_command(value: &Value) -> Result<Option<Vec<String>>, String> {
    let words = match &value.kind {
        NodeKind::List(..) => string_list(value)?,
        _ => vec![as_string(value)?],
    };
    let is_path_char = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    let is_list = matches!(value.kind, NodeKind::List(..));
    let is_program = |word: &str| is_list && !word.is_empty() && word.chars().all(is_path_char);
    match words.as_slice() {
        [] => Ok(None),
        [one] if !is_program(one) => Ok(Some(vec!["sh".to_owned(), "-c".to_owned(), one.clone()])),
        _ => Ok(Some(words)),
    }
}

/// Parses `"2s:10s"`, or `"2s"`, whose maximum is four times as long.
fn parse_wait_string(value: &Value) -> Result<(Duration, Duration), String> {
    let text = as_string(value)?;
    let bounds = text
        .split(':')
        .map(|bound| duration::parse(bound, keys::DAY));
    match bounds.collect::<Result<Vec<_>, _>>().as_deref() {
        Ok(&[min]) => Ok((min, min * 4)),
        Ok(&[min, max]) if min <= max => Ok((min, max)),
        _ => Err(
            "must be a minimum and an optional maximum of at most 24h, such as \"2s:10s\""
                .to_owned(),
        ),
    }
}

fn parse_wait_range(
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<(Duration, Duration), ConfigError> {
    let mut section = section.with_table(&keys::WAIT);
    let min = value(section.duration("min")?);
    let max = value(section.duration("max")?);
    let min = min.unwrap_or_default();
    let max = max.unwrap_or(min * 4);
    if max < min {
        return Err(section.error("max", "must not be less than min"));
    }
    section.finish(warnings)?;
    Ok((min, max))
}

fn parse_settings(section: Section, warnings: &mut Vec<String>) -> Result<Settings, ConfigError> {
    let mut section = section.with_table(&keys::SETTINGS).without_empty_strings();
    let default_value = Settings::default();
    let fraction = |value: &Value| match as_string(value)?.parse() {
        Ok(fraction) if 0.0 < fraction && fraction <= 1.0 => Ok(fraction),
        _ => Err("must be a number between 0 and 1".to_owned()),
    };
    let connections = section.lenient_number("max_connections_per_host")?;
    let connections = connections.and_then(|number| usize::try_from(number).ok());

    let settings = Settings {
        exit_on_failure: section.flag("exit_on_retry_failure")?,
        attempts: default_value.attempts,
        render_interval: value(section.lenient_duration("static_secret_render_interval")?)
            .unwrap_or(default_value.render_interval),
        max_connections: connections.unwrap_or(default_value.max_connections),
        renewal_threshold: value(section.parse("lease_renewal_threshold", fraction)?)
            .unwrap_or(default_value.renewal_threshold),
        watch_secrets: flag(&mut section, "watch_secrets", default_value.watch_secrets)?,
    };

    section.finish(warnings)?;
    Ok(settings)
}

fn parse_exec(section: Section, warnings: &mut Vec<String>) -> Result<Exec, ConfigError> {
    let mut section = section.with_table(&keys::EXEC).without_empty_strings();
    // This must be a list. An intermediate shell would receive the program's signals, and its exit
    // would be mistaken for the program's.
    let command = value(section.parse("command", string_list)?).unwrap_or_default();
    if command.is_empty() {
        return Err(section.error(
            "command",
            "is required: a list of the program and its arguments",
        ));
    }

    let restarts = section.parse("restart_on_secret_changes", |value| {
        match as_string(value)?.as_str() {
            "always" => Ok(true),
            "never" => Ok(false),
            _ => Err("must be always or never".to_owned()),
        }
    })?;

    let signal = section.parse("restart_stop_signal", |value| {
        let name = as_string(value)?;
        let signal = SIGNALS.iter().find(|(known, _)| {
            let short = known.trim_start_matches("SIG");
            name.eq_ignore_ascii_case(known) || name.eq_ignore_ascii_case(short)
        });
        signal
            .map(|(_, signal)| *signal)
            .ok_or_else(|| format!("{name:?} is not a supported stop signal"))
    })?;

    let stdout = value(section.parse("child_process_stdout", path)?);
    let stderr = value(section.parse("child_process_stderr", path)?);

    section.finish(warnings)?;
    Ok(Exec {
        stdout,
        stderr,
        command,
        restart_on_change: value(restarts).unwrap_or(true),
        stop_signal: value(signal).unwrap_or(Signal::TERM),
    })
}

const SIGNALS: [(&str, Signal); 7] = [
    ("SIGTERM", Signal::TERM),
    ("SIGINT", Signal::INT),
    ("SIGQUIT", Signal::QUIT),
    ("SIGHUP", Signal::HUP),
    ("SIGUSR1", Signal::USR1),
    ("SIGUSR2", Signal::USR2),
    ("SIGKILL", Signal::KILL),
];
