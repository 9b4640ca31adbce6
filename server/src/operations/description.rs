//! The `MountService` calls that describe the API: path help and the OpenAPI document. They decide
//! which mounts the caller may learn about. The HTTP adapter, which owns the routes, writes the text.

use tenure_backends::Backend;
use tenure_core::{
    mount::{self, ManageMounts, MountError},
    token::Permit,
};
use tenure_platform::blocking::block_in_place;
use tenure_proto::v1;

use super::mount::{authorize_read, parse_logical_path};
use crate::{
    api::http::description::{openapi_document, route_help},
    error::Error,
    pipeline::{Access, Call, Planned, Scope},
};

impl Call for v1::GetPathHelpRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        parse_logical_path(&self.path).map(|path| ManageMounts::LookupByPath(path, None))
    }

    routed_path!();

    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, ManageMounts>, Error> {
        authorize_read(self.action()?, scope)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let path = parse_logical_path(&self.path)?;
        let text = match mount::route(permit.context(), &path) {
            Err(MountError::Reserved) => route_help(path.as_str()).ok_or(MountError::Reserved)?,
            route => backend_help(&route?)?,
        };
        Ok(Planned::read_only(v1::GetPathHelpResponse { text }))
    }
}

fn backend_help(route: &mount::Route<'_>) -> Result<String, Error> {
    let backend = Backend::for_mount(&route.mount).ok_or(MountError::NotFound)?;
    let text = match route.subpath.as_slice() {
        [] => Some(backend.help_text()),
        segments => backend.path_help_text(&segments.join("/")),
    };
    Ok(text.ok_or_else(|| backend.no_such_path.clone())?)
}

impl Call for v1::GetOpenApiDocumentRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        Ok(ManageMounts::DescribeApi)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let document = block_in_place(|| {
            let mounts = mount::list(permit)?;
            let backends = mounts.iter().filter_map(|info| {
                Some((info.mount.path.as_str(), Backend::for_mount(&info.mount)?))
            });
            let backends: Vec<_> = backends.collect();
            openapi_document(&backends, self.generic_mount_paths)
        })?;
        Ok(Planned::read_only(v1::GetOpenApiDocumentResponse {
            document,
        }))
    }
}
