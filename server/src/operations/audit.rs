//! `AuditService` calls. Audit devices are local to a node, so device calls implement `effect`,
//! which runs on the node that receives them. Audited headers are replicated, so header calls
//! implement `plan`, which reads storage or builds a transaction.

use std::sync::Arc;

use tenure_core::{
    audit::{ManageAudit, delete_header, read_headers, write_header},
    token::Permit,
    types::Path,
};
use tenure_proto::v1;
use tonic::Code;

use crate::{
    audit::Audit,
    config::AuditDevice,
    error::Error,
    pipeline::{Access, Call, Effect, EffectContext, Planned, Scope},
    random::SystemRandom,
};

fn parse_path(field: &str, text: &str) -> Result<Path, Error> {
    Path::parse(text.strip_suffix('/').unwrap_or(text))
        .map_err(|error| Error::invalid_argument(format!("{field}: {error}")))
}

impl Call for v1::ListAuditDevicesRequest {
    const ACCESS: Access = Access::Local;
    type Action = ManageAudit;

    fn action(&self) -> Result<ManageAudit, Error> {
        Ok(ManageAudit::ListDevices)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let devices = context.instance.audit.list().into_iter();
            let devices = devices.map(|device| v1::AuditDevice {
                path: device.path,
                r#type: device.kind,
                description: device.description,
                options: device.options.into_iter().collect(),
                local: device.local,
            });
            Ok(Some(v1::ListAuditDevicesResponse {
                devices: devices.collect(),
            }))
        }))
    }
}

impl Call for v1::EnableAuditDeviceRequest {
    const ACCESS: Access = Access::Local;
    type Action = ManageAudit;

    fn action(&self) -> Result<ManageAudit, Error> {
        let device = self.device.as_ref();
        parse_path("path", device.map_or("", |device| &device.path)).map(ManageAudit::Enable)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let requested = self.device.clone().unwrap_or_default();
            let enabled = enable_device(&context.instance.audit, requested).await;

            // Setup scripts ignore this error, so that they can run twice.
            if let Err(error) = &enabled {
                tracing::warn!("refused to enable an audit device: {}", error.message);
            }
            enabled
        }))
    }
}

async fn enable_device(
    audit: &Audit,
    requested: v1::AuditDevice,
) -> Result<Option<v1::EnableAuditDeviceResponse>, Error> {
    let device = AuditDevice::new(
        &requested.path,
        &requested.r#type,
        &requested.description,
        requested.options.into_iter().collect(),
        audit.allows_prefix(),
    );
    let device = device.map_err(|(field, problem)| format!("{field}: {problem}"));

    if !audit.allows_api_creation() {
        return match &device {
            // A script that enables a device can stay unchanged once that device is declared.
            Ok(device) if audit.is_configured(device) => Ok(None),
            _ => Err(api_creation_error(&device, &audit.list())),
        };
    }

    let device = device.map_err(Error::invalid_argument)?;
    let warning = format!(
        "This audit device exists only on this node, and does not survive a restart. {}",
        stanza_advice(&device)
    );

    let local = requested.local;
    audit.enable(AuditDevice { local, ..device }).await?;
    Ok(Some(v1::EnableAuditDeviceResponse {
        warnings: vec![warning],
    }))
}

/// Returns the error for a node that allows only configured devices. It starts with OpenBao's message.
fn api_creation_error(device: &Result<AuditDevice, String>, enabled: &[AuditDevice]) -> Error {
    let advice = match device {
        Ok(device) if enabled.iter().any(|other| other.path == device.path) => {
            "A device of this name has other settings: path already in use".to_owned()
        }
        Ok(device) => stanza_advice(device),
        Err(problem) => format!(
            "No stanza can be generated for this device ({problem}). See \
             docs/operations/audit.md for the audit stanza"
        ),
    };

    Error::invalid_argument(format!(
        "cannot enable audit device via API; use declarative, config-based audit device management \
         instead. {advice}"
    ))
}

fn stanza_advice(device: &AuditDevice) -> String {
    format!(
        "Add this stanza to the configuration of every node: {}",
        device.stanza()
    )
}

impl Call for v1::DisableAuditDeviceRequest {
    const ACCESS: Access = Access::Local;
    type Action = ManageAudit;

    fn action(&self) -> Result<ManageAudit, Error> {
        parse_path("path", &self.path).map(ManageAudit::Disable)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let path = parse_path("path", &self.path)?;
            context.instance.audit.disable(path.as_str()).await?;
            Ok(None)
        }))
    }
}

impl Call for v1::HashAuditInputRequest {
    const ACCESS: Access = Access::Local;
    type Action = ManageAudit;

    fn action(&self) -> Result<ManageAudit, Error> {
        parse_path("path", &self.path).map(ManageAudit::Hash)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            if self.input.is_empty() {
                return Err(Error::invalid_argument("the \"input\" parameter is empty"));
            }
            let keys = context
                .instance
                .state
                .keys
                .get()
                .ok_or_else(Error::sealed)?;
            let path = parse_path("path", &self.path)?;
            let barrier = Arc::clone(&keys.barrier);
            let hash = context
                .instance
                .audit
                .hash(&barrier, path.as_str(), &self.input)?;
            Ok(Some(v1::HashAuditInputResponse { hash }))
        }))
    }
}

impl Call for v1::WriteAuditedHeaderRequest {
    const ACCESS: Access = Access::Write;
    type Action = ManageAudit;

    fn action(&self) -> Result<ManageAudit, Error> {
        let header = self.header.as_ref();
        parse_path("name", header.map_or("", |header| &header.name)).map(ManageAudit::WriteHeader)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageAudit>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let header = self.header.clone().unwrap_or_default();
        let name = parse_path("name", &header.name)?;
        let plan = write_header(permit, &name, header.hmac, &mut SystemRandom)?;
        Ok(Planned::new(plan.txn, v1::WriteAuditedHeaderResponse {}))
    }
}

impl Call for v1::ReadAuditedHeadersRequest {
    const ACCESS: Access = Access::Read;
    type Action = ManageAudit;

    fn action(&self) -> Result<ManageAudit, Error> {
        match self.name.as_str() {
            "" => Ok(ManageAudit::ListHeaders),
            name => parse_path("name", name).map(ManageAudit::ReadHeader),
        }
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageAudit>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let requested = self.name.to_ascii_lowercase();
        let headers: Vec<_> = read_headers(permit)?
            .into_iter()
            .filter(|(name, _)| requested.is_empty() || *name == requested)
            .map(|(name, hmac)| v1::AuditedHeader { name, hmac })
            .collect();
        if headers.is_empty() && !requested.is_empty() {
            let message = "Could not find header in config";
            return Err(Error::new(Code::NotFound, "HEADER_NOT_FOUND", message));
        }
        Ok(Planned::read_only(v1::ReadAuditedHeadersResponse {
            headers,
        }))
    }
}

impl Call for v1::DeleteAuditedHeaderRequest {
    const ACCESS: Access = Access::Write;
    type Action = ManageAudit;

    fn action(&self) -> Result<ManageAudit, Error> {
        parse_path("name", &self.name).map(ManageAudit::DeleteHeader)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageAudit>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = delete_header(permit, &parse_path("name", &self.name)?, &mut SystemRandom)?;
        Ok(Planned::new(plan.txn, v1::DeleteAuditedHeaderResponse {}))
    }
}
