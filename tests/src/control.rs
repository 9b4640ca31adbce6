//! A client for the control port of `raft_node`. Each command is one line, and so is each response
//! (`ok …` or `err <kind> …`).

use std::fmt;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

use crate::ledger::Records;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The node is not active, and nothing was applied. Holds the leader's ID, if known.
    NotActive(Option<u64>),
    /// The read set changed or a compare-and-set failed. Nothing was applied.
    Conflict(String),
    /// Nothing was applied.
    NotApplied(String),
    /// The command may have been applied, or may be applied later.
    Unknown(String),
    /// The node returned another error. Nothing was applied.
    Rejected(String),
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl CallError {
    /// Returns whether the write may take effect despite the error.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }
}

/// A node's self-reported status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The node ID, or 0 if none is assigned yet.
    pub id: u64,
    /// The current term.
    pub term: u64,
    /// Whether the node is the Raft leader.
    pub is_leader: bool,
    /// Whether the node is the leader and accepts transactions.
    pub active: bool,
    /// The leader's ID, if known.
    pub leader: Option<u64>,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Revision of the applied state.
    pub revision: u64,
    /// Cluster time of the applied state.
    pub time_ms: u64,
    /// Index of the last log entry.
    pub last_log: u64,
    /// Index of the last entry in the latest snapshot.
    pub snapshot: u64,
    /// Index of the last entry that was purged from the log.
    pub purged: u64,
    /// Voter IDs in the node's view of the membership.
    pub voters: Vec<u64>,
    /// Learner IDs in the node's view of the membership.
    pub learners: Vec<u64>,
    /// The state generation, which increases when a snapshot is installed.
    pub generation: u64,
}

/// A connection to a node's control port.
pub struct Control {
    reader: BufReader<TcpStream>,
}

impl Control {
    /// Connects, and applies `timeout` to each read and write.
    pub fn connect(address: SocketAddr, timeout: Duration) -> std::io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Self {
            reader: BufReader::new(stream),
        })
    }

    /// Sends a command and returns its response. A transport error makes the connection unusable.
    pub fn call(&mut self, line: &str) -> Result<String, CallError> {
        self.send(line)?;
        self.receive()
    }

    /// Sends a command without waiting for the response. A paused node reads it when it resumes.
    pub fn send(&mut self, line: &str) -> Result<(), CallError> {
        let sent = self
            .reader
            .get_mut()
            .write_all(format!("{line}\n").as_bytes());
        sent.map_err(|error| CallError::Unknown(error.to_string()))
    }

    /// Returns the response to the oldest outstanding command.
    pub fn receive(&mut self) -> Result<String, CallError> {
        let unknown = |error: std::io::Error| CallError::Unknown(error.to_string());
        let mut response = String::new();
        let n = self.reader.read_line(&mut response).map_err(unknown)?;
        if n == 0 || !response.ends_with('\n') {
            return Err(CallError::Unknown("connection closed".to_owned()));
        }
        parse_response(response.trim_end())
    }

    /// Writes a key unconditionally. Returns the write's revision, and the index of its log entry or
    /// of a later committed one.
    pub fn put(&mut self, key: &str, value: &str) -> Result<(u64, u64), CallError> {
        let response = self.call(&format!("put {key} {value}"))?;
        let (revision, index) = response.split_once(' ').unwrap_or_default();

        Ok((parse_number(revision.into())?, parse_number(index.into())?))
    }

    /// Reads a key. `command` is `get` (leader lease) or `getri` (ReadIndex).
    pub fn read(&mut self, command: &str, key: &str) -> Result<Option<String>, CallError> {
        self.call(&format!("{command} {key}"))
            .map(|response| parse_value(&response))
    }

    /// Reads all records through ReadIndex, and returns them with the state's revision.
    pub fn dump(&mut self) -> Result<(u64, Records), CallError> {
        let malformed = || CallError::Rejected("malformed dump".to_owned());
        let text = self.call("dump")?;
        let value: Value = serde_json::from_str(&text).map_err(|_| malformed())?;
        let revision = value["revision"].as_u64().ok_or_else(malformed)?;
        let mut records = Records::new();
        for row in value["records"].as_array().ok_or_else(malformed)? {
            let key = row[0].as_str().ok_or_else(malformed)?.to_owned();
            let value = row[1].as_str().ok_or_else(malformed)?.to_owned();
            records.insert(key, (value, row[2].as_u64().ok_or_else(malformed)?));
        }
        Ok((revision, records))
    }

    /// Returns the node's status.
    pub fn status(&mut self) -> Result<Status, CallError> {
        let text = self.call("status")?;
        let value: Value = serde_json::from_str(&text)
            .map_err(|error| CallError::Rejected(format!("{error}: {text}")))?;
        let ids = |name: &str| {
            let items = value[name].as_array().cloned().unwrap_or_default();
            items.iter().filter_map(Value::as_u64).collect()
        };
        let number = |name: &str| value[name].as_u64().unwrap_or_default();
        Ok(Status {
            id: number("id"),
            term: number("term"),
            is_leader: value["role"] == "leader",
            active: value["active"].as_bool().unwrap_or_default(),
            leader: value["leader"].as_u64(),
            applied: number("applied"),
            last_log: number("last_log"),
            snapshot: number("snapshot"),
            purged: number("purged"),
            revision: number("revision"),
            time_ms: number("time_ms"),
            voters: ids("voters"),
            learners: ids("learners"),
            generation: number("generation"),
        })
    }
}

/// Extracts the value from the response to a read.
pub fn parse_value(response: &str) -> Option<String> {
    response
        .split_once(' ')
        .map(|(_revision, value)| value.to_owned())
}

fn parse_number(text: String) -> Result<u64, CallError> {
    text.parse()
        .map_err(|_| CallError::Unknown(format!("not a number: {text}")))
}

fn parse_response(response: &str) -> Result<String, CallError> {
    let (head, rest) = response.split_once(' ').unwrap_or((response, ""));
    if head == "ok" {
        return Ok(rest.to_owned());
    }
    let (kind, text) = rest.split_once(' ').unwrap_or((rest, ""));
    Err(match kind {
        "not-active" => CallError::NotActive(text.parse().ok()),
        "conflict" => CallError::Conflict(text.to_owned()),
        "not-applied" => CallError::NotApplied(text.to_owned()),
        "maybe-applied" => CallError::Unknown(text.to_owned()),
        _ => CallError::Rejected(rest.to_owned()),
    })
}
