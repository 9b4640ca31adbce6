//! `NamespaceService` calls.

use tenure_core::{
    namespace::{self, ListNamespaces, ManageNamespaces, MetadataPatch, Name},
    state::NamespaceRecord,
    token::Permit,
    types::{Meta, Namespace},
};
use tenure_proto::v1;

use super::{
    MethodHandler, Served,
    convert::{page_rows, page_start, page_token, timestamp},
    decode_request,
};
use crate::{
    error::Error,
    pipeline::{Access, Call, CallResponse, ListCall, ListHooks, Planned, Scope},
    random::SystemRandom,
};

impl Served for v1::CheckNamespaceSupportRequest {
    fn method() -> MethodHandler {
        MethodHandler::Probe(|pipeline, request| {
            Box::pin(async move {
                let message: Self = decode_request(request.get_ref().clone())?;
                let response = pipeline.check_namespace_support(&request.map(|_| message));
                response.map(CallResponse::new)
            })
        })
    }
}

impl Call for v1::WriteNamespaceRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageNamespaces;

    fn action(&self) -> Result<ManageNamespaces, Error> {
        Ok(ManageNamespaces::Write(Name::parse(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageNamespaces>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let metadata = Meta::new(self.custom_metadata.clone())
            .map_err(|error| Error::invalid_argument(format!("custom_metadata: {error}")))?;
        let plan = namespace::write(permit, metadata, &mut SystemRandom)?;
        let warnings = namespace::write_warnings(permit)?;

        let namespace = Some(to_proto(scope, &plan.response));
        Ok(Planned::new(
            plan.txn,
            v1::WriteNamespaceResponse {
                namespace,
                warnings,
            },
        ))
    }
}

impl Call for v1::PatchNamespaceRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageNamespaces;

    fn action(&self) -> Result<ManageNamespaces, Error> {
        Ok(ManageNamespaces::Patch(Name::parse(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageNamespaces>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let change = MetadataPatch {
            remove_all: self.remove_all,
            remove: &self.remove_keys,
            set: &self.custom_metadata,
        };
        let plan = namespace::patch(permit, &change, &mut SystemRandom)?;

        let namespace = Some(to_proto(scope, &plan.response));
        Ok(Planned::new(
            plan.txn,
            v1::PatchNamespaceResponse { namespace },
        ))
    }
}

impl Call for v1::ReadNamespaceRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ManageNamespaces;

    fn action(&self) -> Result<ManageNamespaces, Error> {
        Ok(ManageNamespaces::Read(Name::parse(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageNamespaces>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let record = namespace::read(permit)?;
        let warnings = if record.closing {
            deletion_warnings(scope, &record.namespace)?
        } else {
            Vec::new()
        };

        Ok(Planned::read_only(v1::ReadNamespaceResponse {
            namespace: Some(to_proto(scope, &record)),
            warnings,
        }))
    }
}

impl Call for v1::ListNamespacesRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ListNamespaces;

    fn action(&self) -> Result<ListNamespaces, Error> {
        match v1::NamespaceListing::try_from(self.listing) {
            Ok(v1::NamespaceListing::Unspecified) => Ok(ListNamespaces::Children),
            Ok(v1::NamespaceListing::Visible) => Ok(ListNamespaces::Visible),
            Ok(v1::NamespaceListing::VisibleDescendants) => Ok(ListNamespaces::VisibleDescendants),
            Err(_) => Err(Error::invalid_argument("listing: unknown value")),
        }
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListNamespaces>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        page(permit, scope, &self.page_token, self.page_size).map(Planned::read_only)
    }
}

pagination!(v1::ListNamespacesRequest, namespaces, |info| info.relative_path.clone(); {
    fn omit_details(&self, response: &mut Self::Answer) {
        omit_metadata(&mut response.namespaces, &mut response.warnings);
    }
});

impl Call for v1::ScanNamespacesRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ListNamespaces;

    fn action(&self) -> Result<ListNamespaces, Error> {
        Ok(ListNamespaces::Descendants)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListNamespaces>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let page = page(permit, scope, &self.page_token, self.page_size)?;

        Ok(Planned::read_only(v1::ScanNamespacesResponse {
            namespaces: page.namespaces,
            next_page_token: page.next_page_token,
            warnings: Vec::new(),
        }))
    }
}

pagination!(v1::ScanNamespacesRequest, namespaces, |info| info.relative_path.clone(); {
    fn omit_details(&self, response: &mut Self::Answer) {
        omit_metadata(&mut response.namespaces, &mut response.warnings);
    }
});

impl Call for v1::DeleteNamespaceRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageNamespaces;

    fn action(&self) -> Result<ManageNamespaces, Error> {
        Ok(ManageNamespaces::Delete(Name::parse(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageNamespaces>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = namespace::delete(permit, &mut SystemRandom)?;
        let warnings = match &plan.response {
            None => vec!["the namespace does not exist".to_owned()],
            Some(closing) if plan.txn.is_empty() => deletion_warnings(scope, closing)?,
            Some(_) => Vec::new(),
        };

        let deleting = plan.response.is_some();
        Ok(Planned::new(
            plan.txn,
            v1::DeleteNamespaceResponse { deleting, warnings },
        ))
    }
}

fn deletion_warnings(scope: &Scope<'_>, closing: &Namespace) -> Result<Vec<String>, Error> {
    let wait = namespace::deletion_wait(scope.context, closing)?;
    Ok(wait.iter().map(ToString::to_string).collect())
}

/// Returns one page of a list.
fn page(
    permit: &Permit<'_, ListNamespaces>,
    scope: &Scope<'_>,
    token: &str,
    size: u32,
) -> Result<v1::ListNamespacesResponse, Error> {
    let after = page_start(token, |bytes| String::from_utf8(bytes.to_vec()).ok())?;
    let page = namespace::list(permit, &after.unwrap_or_default(), page_rows(size))?;

    let convert = match permit.action() {
        ListNamespaces::Visible | ListNamespaces::VisibleDescendants => name_to_proto,
        ListNamespaces::Children | ListNamespaces::Descendants => to_proto,
    };
    let last = page.records.last().filter(|_| page.has_more);

    Ok(v1::ListNamespacesResponse {
        namespaces: page
            .records
            .iter()
            .map(|record| convert(scope, record))
            .collect(),
        next_page_token: page_token(last.map(|record| record.namespace.path().as_bytes())),
        warnings: Vec::new(),
        has_hidden: page.has_hidden,
    })
}

fn omit_metadata(namespaces: &mut [v1::NamespaceInfo], warnings: &mut Vec<String>) {
    for info in namespaces {
        info.custom_metadata.clear();
    }

    *warnings = vec![super::DETAILS_OMITTED.to_owned()];
}

fn name_to_proto(scope: &Scope<'_>, record: &NamespaceRecord) -> v1::NamespaceInfo {
    let relative_path = scope.context.namespace().relative_path(&record.namespace);

    v1::NamespaceInfo {
        relative_path: relative_path.unwrap_or_default().to_owned(),
        ..v1::NamespaceInfo::default()
    }
}

fn to_proto(scope: &Scope<'_>, record: &NamespaceRecord) -> v1::NamespaceInfo {
    v1::NamespaceInfo {
        id: record.namespace.id().to_string(),
        path: record.namespace.path().to_owned(),
        custom_metadata: record
            .custom_metadata
            .iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
        create_time: Some(timestamp(record.created)),
        deleting: record.closing,
        ..name_to_proto(scope, record)
    }
}
