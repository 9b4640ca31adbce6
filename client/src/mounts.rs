//! `MountService` calls.

use tenure_proto::v1;

use crate::{call::Client, error::Error, retry::Idempotency};

fn require_mount(mount: Option<v1::MountInfo>) -> Result<v1::MountInfo, Error> {
    mount.ok_or_else(|| Error::protocol("the server's response has no mount"))
}

impl Client {
    /// Mounts a secrets engine or an auth method. An attempt that may have been applied is retried
    /// only if the request has a `request_id`.
    pub async fn mount(&self, request: v1::MountRequest) -> Result<v1::MountInfo, Error> {
        let idempotency = Idempotency::for_request_id(&request.request_id);
        let response = self.invoke_as(idempotency, request).await?;
        require_mount(response.mount)
    }

    /// Unmounts a secrets engine or an auth method, and deletes all its data.
    pub async fn unmount(&self, path: &str) -> Result<v1::UnmountResponse, Error> {
        let request = v1::UnmountRequest {
            path: path.to_owned(),
        };
        self.invoke(request).await
    }

    /// Updates a mount's settings. Omitted fields keep their values.
    pub async fn tune_mount(&self, request: v1::TuneMountRequest) -> Result<v1::MountInfo, Error> {
        let response = self.invoke(request).await?;
        require_mount(response.mount)
    }

    /// Moves a mount and its data to another path.
    pub async fn remount(&self, from: &str, to: &str) -> Result<v1::MountInfo, Error> {
        let request = v1::RemountRequest {
            from: from.to_owned(),
            to: to.to_owned(),
        };
        let response = self.invoke(request).await?;
        require_mount(response.mount)
    }

    /// Lists all mounts, sorted by path.
    pub async fn list_mounts(&self) -> Result<Vec<v1::MountInfo>, Error> {
        let request = v1::ListMountsRequest::default();
        let response = self.invoke(request).await?;
        Ok(response.mounts)
    }

    /// Lists the auth methods, sorted by path.
    pub async fn list_auth_methods(&self) -> Result<Vec<v1::MountInfo>, Error> {
        let request = v1::ListMountsRequest {
            listing: v1::MountListing::Auth.into(),
        };
        let response = self.invoke(request).await?;
        Ok(response.mounts)
    }

    /// Returns the help text for a mount or one of its paths.
    pub async fn path_help(&self, path: &str) -> Result<String, Error> {
        let request = v1::GetPathHelpRequest {
            path: path.to_owned(),
        };
        let response = self.invoke(request).await?;
        Ok(response.text)
    }

    /// Returns the mount that serves a path.
    pub async fn get_mount(&self, path: &str) -> Result<v1::MountInfo, Error> {
        let request = v1::GetMountRequest {
            path: path.to_owned(),
            ..v1::GetMountRequest::default()
        };
        let response = self.invoke(request).await?;
        require_mount(response.mount)
    }
}
