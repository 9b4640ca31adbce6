//! Describes calls to AWS IAM and STS. The server resolves credentials, signs the request and
//! parses the response.

pub use tenure_aws_types::{AwsEndpoint, AwsKeys, AwsValues};
use tenure_core::types::{MountId, Secret};

use super::node_access::NodeAccess;

/// A call to AWS. Does not implement `Debug` because it holds secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsCall {
    /// The credentials and endpoints to use.
    pub account: AwsAccount,
    /// The operation to perform.
    pub operation: AwsOperation,
}

/// An operation on AWS.
#[derive(Clone, PartialEq, Eq)]
pub enum AwsOperation {
    /// An API action.
    Action(AwsAction),
    /// Waits until AWS accepts the account's newly created access key, which takes a few seconds to
    /// propagate.
    AwaitKeyPropagation,
    /// Reads an IAM user or role.
    LookUp(AwsLookup),
    /// Sends a client's signed `GetCallerIdentity` request to STS to identify the signer.
    VerifyIdentity(SignedRequest),
}

/// The credentials that sign calls, and the endpoints that receive them.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsAccount {
    /// Required for the node's credential chain, region and CA bundle.
    pub node: Option<NodeAccess>,
    /// The access key. If `None`, the node uses the default AWS credential chain.
    pub keys: Option<AwsKeys>,
    /// The region, which also selects the partition. If empty, the node's region applies.
    pub region: String,
    /// The region for STS calls. If empty, `region` applies, except that a client's signed request
    /// goes to the global endpoint.
    pub sts_region: String,
    /// The URL or host of IAM, if it is not AWS's own.
    pub iam_endpoint: String,
    /// The URL or host of STS, if it is not AWS's own.
    pub sts_endpoint: String,
    /// Maximum number of retries after a transient failure, such as throttling.
    pub retries_max: u32,
}

/// An AWS service that uses the query protocol, with XML responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwsService {
    /// IAM: users, roles and policies.
    Iam,
    /// STS: temporary credentials and caller identity.
    Sts,
}

/// An API action and its parameters.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsAction {
    /// The service that offers the action.
    pub service: AwsService,
    /// The action's name, such as `CreateUser`.
    pub name: &'static str,
    /// The action's parameters.
    pub parameters: Vec<(String, String)>,
    /// A random parameter that changes each time the request's handler runs.
    pub random_parameter: RandomParameter,
}

/// A randomly generated parameter. Equality ignores it: a handler may run several times for one
/// request and generates a new value each time, which must not make a completed action look like a
/// new one.
#[derive(Clone, Debug, Default)]
pub struct RandomParameter(pub Option<(&'static str, String)>);

impl PartialEq for RandomParameter {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for RandomParameter {}

impl AwsAction {
    /// Creates an IAM action.
    pub const fn iam(name: &'static str) -> Self {
        Self {
            service: AwsService::Iam,
            name,
            parameters: Vec::new(),
            random_parameter: RandomParameter(None),
        }
    }

    /// Creates an STS action.
    pub const fn sts(name: &'static str) -> Self {
        Self {
            service: AwsService::Sts,
            name,
            parameters: Vec::new(),
            random_parameter: RandomParameter(None),
        }
    }

    /// Sets the randomly generated parameter.
    pub fn with_random(mut self, name: &'static str, value: String) -> Self {
        self.random_parameter = RandomParameter(Some((name, value)));
        self
    }

    /// Adds a parameter, unless its value is empty.
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        let value = value.into();
        if !value.is_empty() {
            self.parameters.push((name.to_owned(), value));
        }
        self
    }

    /// Adds a list of named items, such as `PolicyArns.member.1.arn`.
    pub fn with_list(mut self, list: &str, item: &str, values: &[String]) -> Self {
        for (index, value) in values.iter().enumerate() {
            let name = format!("{list}.member.{}.{item}", index + 1);
            self.parameters.push((name, value.clone()));
        }
        self
    }

    /// Adds tags.
    pub fn with_tags<'t>(self, tags: impl Iterator<Item = (&'t String, &'t String)>) -> Self {
        let (names, values): (Vec<_>, Vec<_>) = tags
            .map(|(name, value)| (name.clone(), value.clone()))
            .unzip();
        self.with_list("Tags", "Key", &names)
            .with_list("Tags", "Value", &values)
    }
}

/// A request to the path `/` that a client signed to prove its identity. STS reports who signed it.
#[derive(Clone, PartialEq, Eq)]
pub struct SignedRequest {
    /// The headers, including the signed `Host`.
    pub headers: Vec<(String, Secret<String>)>,
    /// The parameters, whose form decides the HTTP method.
    pub parameters: SignedParameters,
}

/// The parameters of a client's signed request.
#[derive(Clone, PartialEq, Eq)]
pub enum SignedParameters {
    /// The body of a POST request.
    Body(String),
    /// The decoded query of a presigned GET request, which includes the signature.
    Query(Vec<(&'static str, Secret<String>)>),
}

/// A lookup of an IAM user or role.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsLookup {
    /// An `AssumeRole` action whose credentials sign the lookup, for a principal of another account.
    pub assume_role: Option<AwsAction>,
    /// The `GetUser` or `GetRole` action.
    pub action: AwsAction,
    /// Where the node caches the result. A cached result has only `Arn` and `RoleId`. `None` always
    /// calls IAM.
    pub cache: Option<AwsLookupKey>,
}

/// Identifies a cached lookup.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsLookupKey {
    /// The auth method.
    pub mount: MountId,
    /// The unique ID that STS reported for the role.
    pub unique_id: String,
    /// The revisions of `config/client` and of the account's `config/sts`, if they exist. A result
    /// that was obtained with other revisions is discarded.
    pub config_revisions: [Option<u64>; 2],
}

/// IAM's error code for a user, role or key that does not exist.
pub const NO_SUCH_ENTITY: &str = "NoSuchEntity";

/// The result of an AWS call. Does not implement `Debug` because it may hold secrets.
#[derive(Clone)]
pub enum AwsOutcome {
    /// The call succeeded.
    Done(AwsValues),
    /// AWS rejected the call.
    Refused {
        /// The AWS error code.
        code: String,
        /// The AWS error message.
        message: String,
    },
    /// AWS was unreachable, throttled the call or failed, for the given reason. The call may still
    /// have taken effect.
    Unreachable(String),
}

/// The actions that create a credential. All must succeed, in order.
pub struct AwsCredentialSteps {
    /// The credentials and endpoints to use.
    pub account: AwsAccount,
    /// The actions. The response to the last one contains the credential.
    pub actions: Vec<AwsAction>,
    /// Formats the credential as a JSON object.
    pub to_json: fn(&AwsValues) -> Option<String>,
}

/// An IAM user to delete, together with everything attached to it.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsUserRevocation {
    /// The credentials and endpoints to use.
    pub account: AwsAccount,
    /// The user's name.
    pub name: String,
    /// ID of the account in which the user was created. "Not found" from another account proves
    /// nothing.
    pub account_id: String,
    /// Whether "not found" means that the user is deleted. A new user may not have propagated yet,
    /// and the request that creates it may still be in flight.
    pub missing_means_deleted: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_numbered() {
        let tags = [("a".to_owned(), "1".to_owned())];
        let action = AwsAction::sts("AssumeRole")
            .with("Policy", "")
            .with_list("PolicyArns", "arn", &["x".to_owned(), "y".to_owned()])
            .with_tags(tags.iter().map(|(name, value)| (name, value)));
        let names: Vec<_> = action
            .parameters
            .iter()
            .map(|(name, _)| name.as_str())
            .collect();
        let expected = [
            "PolicyArns.member.1.arn",
            "PolicyArns.member.2.arn",
            "Tags.member.1.Key",
            "Tags.member.1.Value",
        ];
        assert_eq!(names, expected);
    }
}
