//! `AuditService` calls. Audit devices are local to a node, so the calls that manage them go only to the
//! first address.
//! Use [`Client::at`] to select another node.

use tenure_proto::v1;

use crate::{call::Client, error::Error};

impl Client {
    /// Lists the node's audit devices, sorted by name.
    pub async fn list_audit_devices(&self) -> Result<Vec<v1::AuditDevice>, Error> {
        let request = v1::ListAuditDevicesRequest {};
        let response = self.invoke_first_node(request).await?;
        Ok(response.devices)
    }

    /// Enables an audit device on the node until its process exits, and logs the server's warnings.
    pub async fn enable_audit_device(&self, device: v1::AuditDevice) -> Result<(), Error> {
        for warning in self.enable_audit_device_with_warnings(device).await? {
            tracing::warn!("{warning}");
        }

        Ok(())
    }

    /// Like [`Self::enable_audit_device`], but returns the warnings.
    pub async fn enable_audit_device_with_warnings(
        &self,
        device: v1::AuditDevice,
    ) -> Result<Vec<String>, Error> {
        let request = v1::EnableAuditDeviceRequest {
            device: Some(device),
        };
        Ok(self.invoke_first_node(request).await?.warnings)
    }

    /// Disables an audit device that was enabled through the API. Succeeds even if it does not
    /// exist.
    pub async fn disable_audit_device(&self, path: &str) -> Result<(), Error> {
        let request = v1::DisableAuditDeviceRequest {
            path: path.to_owned(),
        };
        self.invoke_first_node(request).await?;
        Ok(())
    }

    /// Returns the HMAC that represents a value in an audit device's records. It is the same on every
    /// node, so this call fails over.
    pub async fn hash_audit_input(&self, path: &str, input: &str) -> Result<String, Error> {
        let request = v1::HashAuditInputRequest {
            path: path.to_owned(),
            input: input.to_owned(),
        };
        Ok(self.invoke(request).await?.hash)
    }
}
