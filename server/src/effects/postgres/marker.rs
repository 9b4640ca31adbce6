//! The marker in a leased user's role comment, by which the user can be found without its lease.
//!
//! It is `tenure:<cluster ID>:<connection>:<lease> issued:<revision>:<Unix milliseconds>`. The
//! connection and the lease are keyed hashes, so it reveals no names. Releases up to 0.5.0 write
//! only the first word, and ignore the second.

use tenure_core::{barrier::NameChain, state::ConnectionKey, types::UnixMillis};

use crate::effects::driver::{ClusterId, IssueStamp, MarkedUser, UserMarker};

/// Returns the start that the markers of one cluster and connection share.
pub(super) fn prefix(cluster: Option<ClusterId>, connection: &ConnectionKey) -> String {
    let cluster = cluster.map(hex::encode).unwrap_or_default();
    let connection = hex::encode(connection.name.as_bytes());
    format!("tenure:{cluster}:{connection}:")
}

/// Returns a new user's marker.
pub(super) fn encode(marker: UserMarker<'_>, connection: &ConnectionKey) -> String {
    format!(
        "{}{} issued:{}:{}",
        prefix(marker.cluster, connection),
        hex::encode(marker.lease.as_bytes()),
        marker.issued.revision,
        marker.issued.at.get()
    )
}

/// Parses the part of a user's comment that follows the [`prefix`].
pub(super) fn decode(name: String, rest: &str) -> Option<MarkedUser> {
    let mut words = rest.split(' ');
    let lease = NameChain::from_slice(&hex::decode(words.next()?).ok()?)?;

    Some(MarkedUser {
        name,
        lease: Some(lease),
        issued: words.next().and_then(decode_stamp),
        hosts: Vec::new(),
    })
}

fn decode_stamp(word: &str) -> Option<IssueStamp> {
    let (revision, ms) = word.strip_prefix("issued:")?.split_once(':')?;

    Some(IssueStamp {
        revision: revision.parse().ok()?,
        at: UnixMillis::new(ms.parse().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use tenure_core::{barrier::NameHash, types::MountId};

    use super::*;

    const STAMP: IssueStamp = IssueStamp {
        revision: 7,
        at: UnixMillis::new(9),
    };

    #[test]
    fn the_marker_format_is_frozen() {
        let connection = ConnectionKey {
            mount: MountId::from_slice(&[0; 16]).unwrap(),
            name: NameHash::from_slice(&[2; 16]).unwrap(),
        };
        let lease = NameChain::from_slice(&[3; 16]).unwrap();
        let marker = UserMarker {
            cluster: Some([1; 16]),
            lease: &lease,
            issued: STAMP,
        };

        let ids = ["01", "02", "03"].map(|byte| byte.repeat(16)).join(":");
        assert_eq!(
            encode(marker, &connection),
            format!("tenure:{ids} issued:7:9")
        );
    }

    #[test]
    fn the_stamp_is_optional() {
        for (suffix, expected) in [
            ("", None),
            (" a note", None),
            (" issued:7:x", None),
            (" issued:7:9", Some(STAMP)),
            (" issued:7:9 a note", Some(STAMP)),
        ] {
            let user = decode(String::new(), &("03".repeat(16) + suffix)).unwrap();

            assert_eq!(user.lease, NameChain::from_slice(&[3; 16]), "{suffix}");
            assert_eq!(user.issued, expected, "{suffix}");
        }
    }
}
