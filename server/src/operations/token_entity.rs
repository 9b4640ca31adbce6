//! The `TokenService` call that revokes all tokens of an entity.

use tenure_backends::run_entity_hooks;
use tenure_core::{
    state::{Txn, Urgency},
    token::{
        EntityPreview, EntityRevocation, Namesake, Namesakes, Permit, RevokeEntity, ScanCursor,
    },
};
use tenure_proto::v1;

use super::{
    convert::{page_start, page_token},
    token_info::summary,
    token_list::stopwatch,
};
use crate::{
    error::Error,
    pipeline::{Access, Call, Planned, Scope},
    random::SystemRandom,
};

impl Call for v1::RevokeEntityRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    const URGENCY: Urgency = Urgency::Revocation;
    type Action = RevokeEntity;

    fn action(&self) -> Result<RevokeEntity, Error> {
        Ok(RevokeEntity)
    }

    fn plan(
        &self,
        permit: &Permit<'_, RevokeEntity>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let after = page_start(&self.page_token, |bytes| {
            ScanCursor::parse(permit.context().namespace(), bytes)
        })?;
        if after.is_some() && !self.dry_run {
            return Err(Error::invalid_argument("page_token: requires dry_run"));
        }

        let revocation = EntityRevocation::new(permit, &self.entity)?;
        let (txn, preview) = if self.dry_run {
            (
                Txn::default(),
                revocation.preview(after.as_ref(), &stopwatch())?,
            )
        } else {
            let mut txn = revocation.revoke(&mut SystemRandom)?;
            run_entity_hooks(permit.context(), &mut txn, &mut SystemRandom)?;
            (txn, EntityPreview::default())
        };

        let namesakes = match after {
            None => revocation.namesakes()?,
            Some(_) => Namesakes::default(),
        };

        let related = revocation.related;
        let response = v1::RevokeEntityResponse {
            entity_ids: revocation.ids.iter().map(ToString::to_string).collect(),
            earlier_entity_ids: related.revoked.iter().map(ToString::to_string).collect(),
            remaining_entity_ids: related.remaining.keys().map(ToString::to_string).collect(),
            earlier_entities_complete: Some(related.is_complete),
            entity_name: revocation.name.unwrap_or_default(),
            can_log_in: revocation.can_log_in,
            orphans: revocation
                .orphans
                .into_iter()
                .filter(|_| after.is_none())
                .map(summary)
                .collect(),
            has_more_orphans: revocation.has_more_orphans,
            remaining: [revocation.remaining, namesakes.descriptions(usize::MAX)].concat(),
            namesakes: namesakes
                .entities
                .into_iter()
                .map(namesake_to_proto)
                .collect(),
            tokens: preview.tokens.into_iter().map(summary).collect(),
            next_page_token: page_token(preview.next.as_ref().map(ScanCursor::as_bytes)),
        };
        Ok(Planned::new(txn, response))
    }
}

fn namesake_to_proto(namesake: Namesake) -> v1::NamesakeEntity {
    v1::NamesakeEntity {
        namespace_path: namesake.namespace.path().to_owned(),
        entity_id: namesake.id.to_string(),
        entity_name: namesake.name,
    }
}
