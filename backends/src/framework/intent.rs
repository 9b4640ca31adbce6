//! Intent records. Before a request creates something whose secret an external system generates, it
//! commits the information needed for cleanup in a separate transaction. If the request is
//! interrupted, a later request or task finds the record.

use tenure_core::{
    mount::with_mount,
    random::Random,
    request_error::RequestError,
    state::{BackendKey, BackendRecord, BackendRows, Txn},
    token::Context,
    types::{MountId, Secret},
};

use super::errors::NOT_FOUND;

/// A record that must be committed before its request continues. Does not implement `Debug` because
/// it may hold secrets.
#[derive(Clone)]
pub struct IntentRecord {
    pub(crate) mount: MountId,
    pub(crate) kind: u8,
    pub(crate) name: String,
    pub(crate) data: Secret<Vec<u8>>,
}

/// Equality ignores the data, which is generated again each time the request is planned.
impl PartialEq for IntentRecord {
    fn eq(&self, other: &Self) -> bool {
        (self.mount, self.kind, &self.name) == (other.mount, other.kind, &other.name)
    }
}

impl Eq for IntentRecord {}

impl IntentRecord {
    /// Plans the transaction that writes the record.
    ///
    /// # Errors
    /// Fails if the mount no longer exists.
    pub fn plan(&self, context: Context<'_>, random: &mut dyn Random) -> Result<Txn, RequestError> {
        with_mount(context, self.mount, |_, _| ())?.ok_or(NOT_FOUND)?;

        let mut txn = Txn::default();
        let barrier = context.view.barrier();
        let key = BackendKey::new(barrier, self.mount, self.kind, &self.name);
        let record = BackendRecord {
            name: self.name.clone(),
            data: self.data.clone(),
        };
        txn.insert::<BackendRows>(barrier, &key, &record, random)?;
        Ok(txn)
    }
}
