//! The capabilities that a rule can grant, and the operations that a caller can request.

/// A capability that a rule grants on its path. `root` is not a capability; only the root policy
/// has that privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capability {
    /// Write data that does not exist yet.
    Create,
    /// Delete data.
    Delete,
    /// Deny all access, overriding any other capability on the same path.
    Deny,
    /// List one level.
    List,
    /// Partially update existing data.
    Patch,
    /// Read data.
    Read,
    /// List recursively.
    Scan,
    /// Receive the change events of the types in `subscribe_event_types`.
    Subscribe,
    /// Access root-protected paths. The operation's own capability is also required.
    Sudo,
    /// Write existing data.
    Update,
}

impl Capability {
    /// All capabilities, sorted by name.
    pub const ALL: [Self; 10] = [
        Self::Create,
        Self::Delete,
        Self::Deny,
        Self::List,
        Self::Patch,
        Self::Read,
        Self::Scan,
        Self::Subscribe,
        Self::Sudo,
        Self::Update,
    ];

    /// Parses a lower-case capability name. Returns `None` for anything else, including `root`.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|capability| capability.as_str() == text)
    }

    /// Returns the capability's name.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Deny => "deny",
            Self::List => "list",
            Self::Patch => "patch",
            Self::Read => "read",
            Self::Scan => "scan",
            Self::Subscribe => "subscribe",
            Self::Sudo => "sudo",
            Self::Update => "update",
        }
    }

    const fn bit(self) -> u16 {
        1 << self as u16
    }
}

/// A set of capabilities.
///
/// Invariant: if the set contains `deny`, it contains nothing else.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CapabilitySet(u16);

impl CapabilitySet {
    /// The empty set.
    pub const EMPTY: Self = Self(0);
    const DENY: Self = Self(Capability::Deny.bit());

    /// Returns whether the set contains `capability`.
    pub const fn contains(self, capability: Capability) -> bool {
        self.0 & capability.bit() != 0
    }

    /// Returns whether the set is empty or `deny`.
    pub const fn grants_nothing(self) -> bool {
        self.0 == 0 || self.0 == Self::DENY.0
    }

    /// Returns the union, or only `deny` if either set contains it.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        let both = self.0 | other.0;
        if both & Self::DENY.0 != 0 {
            Self::DENY
        } else {
            Self(both)
        }
    }

    /// Returns the capabilities that are in both sets.
    #[must_use]
    pub const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Iterates over the capabilities, sorted by name.
    pub fn iter(self) -> impl Iterator<Item = Capability> {
        let has = move |capability: &Capability| self.contains(*capability);
        Capability::ALL.into_iter().filter(has)
    }
}

impl FromIterator<Capability> for CapabilitySet {
    fn from_iter<I: IntoIterator<Item = Capability>>(capabilities: I) -> Self {
        capabilities
            .into_iter()
            .fold(Self::EMPTY, |set, capability| {
                set.union(Self(capability.bit()))
            })
    }
}

/// An operation that a caller requests on a path.
///
/// A write is `Create` or `Update` depending on whether the backend reports that the target exists.
/// Renewal, revocation and other actions are `Update`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Write data that does not exist yet.
    Create,
    /// Read data.
    Read,
    /// Write existing data, or perform an action.
    Update,
    /// Partially update existing data.
    Patch,
    /// Delete data.
    Delete,
    /// List one level.
    List,
    /// List recursively.
    Scan,
}

impl Operation {
    /// All operations.
    pub const ALL: [Self; 7] = [
        Self::Create,
        Self::Read,
        Self::Update,
        Self::Patch,
        Self::Delete,
        Self::List,
        Self::Scan,
    ];

    /// Returns the capability that this operation requires.
    pub const fn required_capability(self) -> Capability {
        match self {
            Self::Create => Capability::Create,
            Self::Read => Capability::Read,
            Self::Update => Capability::Update,
            Self::Patch => Capability::Patch,
            Self::Delete => Capability::Delete,
            Self::List => Capability::List,
            Self::Scan => Capability::Scan,
        }
    }

    /// Returns whether this is a listing operation, whose path may omit the trailing slash.
    pub const fn is_list(self) -> bool {
        matches!(self, Self::List | Self::Scan)
    }

    /// Returns whether parameter constraints apply. As in Vault and OpenBao, they do not apply to
    /// deleting or listing.
    pub const fn has_parameters(self) -> bool {
        matches!(self, Self::Create | Self::Read | Self::Update | Self::Patch)
    }
}
