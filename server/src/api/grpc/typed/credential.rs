//! `CredentialService`: the credential endpoints of the database, aws and spiffe engines.

use tenure_proto::v1;

use super::{
    GenericCall, TypedCall,
    json::{RequestData, ResponseData},
    kv::Version,
    segment,
};
use crate::{error::Error, operations::convert::ttl, pipeline::CallResponse};

const DATABASE: &str = "database";
const AWS: &str = "aws";
const SPIFFE: &str = "spiffe";

/// Returns the lease of a `ReadResponse` or a `WriteResponse`.
macro_rules! lease {
    ($response:ident) => {
        v1::CredentialLease {
            lease_id: $response.lease_id,
            lease_duration: $response.lease_duration,
            renewable: $response.renewable,
            token_expire_time: $response.token_expire_time,
        }
    };
}

/// Returns a read of a database role's endpoint.
fn read_role(mount: &str, endpoint: &str, role: &str, id: &str) -> Result<GenericCall, Error> {
    let read = v1::ReadRequest {
        path: format!("{mount}/{endpoint}/{}", segment("role", role)?),
        data: Vec::new(),
        request_id: id.to_owned(),
    };
    Ok(GenericCall::new(read, mount, DATABASE))
}

impl TypedCall for v1::IssueDatabaseCredentialRequest {
    default_mount!(DATABASE);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        read_role(self.mount(), "creds", &self.role, &self.request_id)
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let response: v1::ReadResponse = response.into_message()?;
        let data = ResponseData::parse(&response.data)?;
        Ok(v1::IssueDatabaseCredentialResponse {
            username: data.text("username")?,
            password: data.text("password")?,
            lease: Some(lease!(response)),
            warnings: response.warnings,
        })
    }
}

impl TypedCall for v1::GetStaticCredentialRequest {
    default_mount!(DATABASE);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        read_role(self.mount(), "static-creds", &self.role, "")
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let response: v1::ReadResponse = response.into_message()?;
        let data = ResponseData::parse(&response.data)?;
        Ok(v1::GetStaticCredentialResponse {
            credential: Some(v1::StaticCredential {
                username: data.text("username")?,
                password: data.text("password")?,
                last_rotation_time: data.time("last_vault_rotation")?,
                rotation_period: data.seconds("rotation_period")?,
                ttl: data.seconds("ttl")?,
                rotation_schedule: data.text("rotation_schedule")?,
                rotation_window: data.seconds("rotation_window")?,
            }),
            warnings: response.warnings,
        })
    }
}

impl TypedCall for v1::IssueAwsCredentialRequest {
    default_mount!(AWS);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        let mount = self.mount();
        let role = segment("role", &self.role)?;
        let ttl = ttl("ttl", self.ttl.as_ref())?.requested();

        let data = RequestData::default()
            .optional("ttl", ttl.map_or(0, |ttl| ttl.as_seconds()))
            .optional("role_arn", self.role_arn.as_str())
            .optional("role_session_name", self.role_session_name.as_str())
            .optional("mfa_code", self.mfa_code.as_str())
            .encode();
        let request_id = self.request_id.clone();

        if self.sts {
            let path = format!("{mount}/sts/{role}");
            let write = v1::WriteRequest {
                path,
                data,
                request_id,
            };
            return Ok(GenericCall::new(write, mount, AWS));
        }

        let path = format!("{mount}/creds/{role}");
        let read = v1::ReadRequest {
            path,
            data,
            request_id,
        };
        Ok(GenericCall::new(read, mount, AWS))
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let (data, lease, warnings) = if self.sts {
            let response: v1::WriteResponse = response.into_message()?;
            (response.data, lease!(response), response.warnings)
        } else {
            let response: v1::ReadResponse = response.into_message()?;
            (response.data, lease!(response), response.warnings)
        };
        let data = ResponseData::parse(&data)?;
        Ok(v1::IssueAwsCredentialResponse {
            access_key: data.text("access_key")?,
            secret_key: data.text("secret_key")?,
            session_token: data.text("security_token")?,
            arn: data.text("arn")?,
            lease: Some(lease),
            warnings,
        })
    }
}

impl TypedCall for v1::IssueSvidRequest {
    default_mount!(SPIFFE);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        let mount = self.mount();
        let write = v1::WriteRequest {
            path: format!("{mount}/role/{}/mintx509", segment("role", &self.role)?),
            data: RequestData::default()
                .optional("csr", self.csr.as_str())
                .encode(),
            request_id: String::new(),
        };
        Ok(GenericCall::new(write, mount, SPIFFE))
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let response: v1::WriteResponse = response.into_message()?;
        let data = ResponseData::parse(&response.data)?;
        Ok(v1::IssueSvidResponse {
            spiffe_id: data.text("spiffe_id")?,
            certificate: data.text("certificate")?,
            private_key: data.text("private_key")?,
            expire_time: Some(prost_types::Timestamp {
                seconds: data.value("expiration")?,
                nanos: 0,
            }),
            bundle_sequence: data.value("sequence")?,
            warnings: response.warnings,
        })
    }
}
