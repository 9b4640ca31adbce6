//! What a backend is: a name and a table of endpoints. From the table come routing, what policies are
//! asked, typed fields and their errors, what an audit may show, help and documentation, and what it is over gRPC and HTTP.

pub use tenure_core::mount::Kind;
use tenure_core::{
    lease::LeaseInfo, policy::Operation, refusal::Refusal, state::MountRecord, token::TokenParams,
    types::Ttl,
};
use zeroize::Zeroizing;

use crate::{
    fields::Field,
    request::{Request, Scope},
    unsupported::Unsupported,
};

/// Does what is asked for at a path.
pub type Run = fn(&mut Request<'_>) -> Result<Reply, Refusal>;
/// Says whether there is something at a path.
pub type Exists = fn(&Scope<'_>) -> Result<bool, Refusal>;
/// Judges a login by what it left ([`Login::renewal`]).
pub type Renew = fn(&mut Request<'_>, &[u8]) -> Result<Login, Refusal>;

/// A secrets engine or an auth method.
pub struct Backend {
    /// The type that a mount names: `kv`.
    pub name: &'static str,
    /// What it is for.
    pub kind: Kind,
    /// The mount's option `version` that selects it, for a backend that has several.
    pub version: Option<u32>,
    /// Whether it is always mounted, and nowhere else.
    pub built_in: bool,
    /// What it does, in a sentence or two.
    pub help: &'static str,
    /// All that it does. The most specific path decides, whatever it offers.
    pub endpoints: &'static [Endpoint],
    /// What a path that it doesn't have is answered with.
    pub no_such_path: Refusal,
    /// What becomes of those who log in. Auth methods alone have it.
    pub logins: Option<Logins>,
    /// What the active node does at each mount about once a minute, without a caller; in pages, as a list has them.
    pub periodic: Option<Run>,
}

/// How an auth method knows those who log in.
pub struct Logins {
    /// Whether their names are the same in any case. Everybody then has one spelling, in lower case.
    pub case_insensitive: bool,
    /// Judges a login again when its token is renewed: the user may be gone, or have other policies.
    pub renew: Renew,
    /// How everybody is refused who gets no token, whatever was wrong.
    pub refusal: Refusal,
}

impl Logins {
    /// How those are known who log in at this mount; `None`: nobody can.
    pub fn of(mount: &MountRecord) -> Option<&'static Self> {
        Backend::of(mount)?.logins.as_ref()
    }

    /// The one spelling of a name.
    pub fn spell(&self, name: &str) -> String {
        match self.case_insensitive {
            true => name.to_lowercase(),
            false => name.to_owned(),
        }
    }
}

/// One operation on one pattern of paths below the mount.
pub struct Endpoint {
    /// The pattern, `creds/{role}`: `{x}` is one segment, `{x...}` is one or more, at its end; where it is
    /// listed, none is as good.
    pub path: &'static str,
    /// What is done.
    pub verb: Verb,
    /// Who may ask for it, beside what policies say.
    pub caller: Caller,
    /// The fields that it implements. Unknown fields are ignored with a warning that names them.
    pub fields: &'static [Field],
    /// The fields that Vault or OpenBao accept here and that it does not implement.
    pub unsupported: &'static [Unsupported],
    /// Whether there is something at the path already: it tells an update from a creation, which
    /// policies may grant apart. `None`: writing here acts, which is an update.
    pub exists: Option<Exists>,
    /// Whether it is answered by any node, though it is written to: it computes, and seldom changes anything.
    /// When it does, the active node is asked after all.
    pub anywhere: bool,
    /// Does it. It is pure but for randomness, and may run again on a newer state: what it decides goes
    /// into the request's transaction and the reply.
    pub run: Run,
    /// One line of help.
    pub help: &'static str,
}

impl Endpoint {
    /// An endpoint for tokens whose policies allow it, without fields; the others are set by `..`.
    pub const fn new(verb: Verb, path: &'static str, run: Run, help: &'static str) -> Self {
        Self {
            path,
            verb,
            caller: Caller::Token,
            fields: &[],
            unsupported: &[],
            exists: None,
            anywhere: false,
            run,
            help,
        }
    }
}

/// What is done to a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Reads what is there.
    Read,
    /// Creates or replaces it, or makes something happen.
    Write,
    /// Merges into what is there.
    Patch,
    /// Lists the names below it.
    List,
    /// Lists all paths below it, whatever folders they are in.
    Scan,
    /// Deletes it.
    Delete,
}

impl Verb {
    /// Whether it lists names or paths.
    pub fn is_list(self) -> bool {
        matches!(self, Self::List | Self::Scan)
    }

    /// What policies call it; `exists` tells apart what is written.
    pub fn operation(self, exists: bool) -> Operation {
        match self {
            Self::Read => Operation::Read,
            Self::Write if exists => Operation::Update,
            Self::Write => Operation::Create,
            Self::Patch => Operation::Patch,
            Self::List => Operation::List,
            Self::Scan => Operation::Scan,
            Self::Delete => Operation::Delete,
        }
    }
}

/// Who may ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// Whose token's policies allow it.
    Token,
    /// The same, with `sudo` on the path.
    Sudo,
    /// Everybody, without a token: logins, and nothing else without a reason.
    Anybody,
}

/// What an endpoint answers. It has no `Debug`: it may hold secrets.
#[derive(Default)]
pub struct Reply {
    /// The JSON text of one object; empty: there is nothing to say.
    pub data: Zeroizing<Vec<u8>>,
    /// What was asked for is deleted: `data` holds what is still known.
    pub deleted: bool,
    /// When to read again.
    pub lease_duration: Option<Ttl>,
    /// Names of a listing.
    pub keys: Vec<String>,
    /// Where its next page begins; empty after the last.
    pub next_page: String,
    /// What the caller should know.
    pub warnings: Vec<String>,
    /// The lease that what is answered is on.
    pub lease: Option<LeaseInfo>,
    /// The status over HTTP of a write that was refused in part, which `data` tells of.
    pub partial_status: Option<u16>,
    /// Who has proven to be somebody: a token is made for it, in the same transaction.
    pub login: Option<Login>,
}

impl Reply {
    /// An answer with this JSON text.
    pub fn json(text: String) -> Self {
        Self {
            data: Zeroizing::new(text.into_bytes()),
            ..Self::default()
        }
    }
}

/// Somebody who has proven who it is.
pub struct Login {
    /// Its name at this auth method: its entity is found by it.
    pub alias: String,
    /// What its token is to be.
    pub terms: TokenParams,
    /// What `renew` is to know, as the backend encodes it. It is kept with the token.
    pub renewal: Vec<u8>,
}
