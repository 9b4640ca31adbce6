//! Runs moto, an AWS simulator, for one test. Once started, it enforces request signatures and IAM
//! policies. Tests access it with boto3.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::process::Process;
use crate::server_cluster::Outcome;
use crate::{ensure_installed, ports, try_eventually};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Prepended to every script.
const PRELUDE: &str = "
import boto3, json, os, sys
from botocore.config import Config
def client(name, **keys):
    return boto3.client(name, **keys, region_name='us-east-1', endpoint_url=os.environ['MOTO'],
                        config=Config(retries={'total_max_attempts': 1}, connect_timeout=5, read_timeout=20))
";

/// Creates an administrator with an access key, a role that anyone in the account can assume, a
/// bucket and a KMS key. The account 210987654321 gets the roles `lookup` and `/jobs/batch`.
const ACCOUNT_SETUP_SCRIPT: &str = r#"
iam, everything = client('iam'), {'Version': '2012-10-17', 'Statement': [{'Effect': 'Allow', 'Action': '*', 'Resource': '*'}]}
iam.create_user(UserName='admin')
iam.put_user_policy(UserName='admin', PolicyName='all', PolicyDocument=json.dumps(everything))
trust = {'Version': '2012-10-17', 'Statement': [{'Effect': 'Allow', 'Action': 'sts:AssumeRole', 'Principal': {'AWS': '*'}}]}
role = iam.create_role(RoleName='web', Path='/apps/', AssumeRolePolicyDocument=json.dumps(trust))
iam.put_role_policy(RoleName='web', PolicyName='all', PolicyDocument=json.dumps(everything))
reader = {'Version': '2012-10-17', 'Statement': [{'Effect': 'Allow', 'Action': 's3:ListAllMyBuckets', 'Resource': '*'}]}
policy = iam.create_policy(PolicyName='reader', PolicyDocument=json.dumps(reader))
iam.create_group(GroupName='apps')
other = client('sts').assume_role(RoleArn='arn:aws:iam::210987654321:role/lookup', RoleSessionName='setup')['Credentials']
other = client('iam', aws_access_key_id=other['AccessKeyId'], aws_secret_access_key=other['SecretAccessKey'],
               aws_session_token=other['SessionToken'])
for path, name in [('/', 'lookup'), ('/jobs/', 'batch')]:
    other.create_role(RoleName=name, Path=path, AssumeRolePolicyDocument=json.dumps(trust))
    other.put_role_policy(RoleName=name, PolicyName='all', PolicyDocument=json.dumps(everything))
client('s3').create_bucket(Bucket='orders')
key = iam.create_access_key(UserName='admin')['AccessKey']
print(json.dumps({'id': key['AccessKeyId'], 'secret': key['SecretAccessKey'], 'role': role['Role']['Arn'],
                  'policy': policy['Policy']['Arn'], 'kms': client('kms').create_key()['KeyMetadata']['KeyId']}))
"#;

/// An access key.
#[derive(Clone, Debug, Default)]
pub struct AwsKey {
    /// The access key ID.
    pub id: String,
    /// The secret access key.
    pub secret: String,
    /// The session token of temporary credentials, or empty.
    pub token: String,
}

/// A moto server, which is killed on drop.
pub struct Moto {
    /// The listen address.
    pub address: SocketAddr,
    /// The process, which tests can pause.
    pub process: Process,
    /// The administrator's access key.
    pub admin: AwsKey,
    /// ARN of a role.
    pub role: String,
    /// ARN of a policy that allows listing buckets.
    pub policy: String,
    /// ID of a KMS key.
    pub kms_key: String,
    python: PathBuf,
}

fn error_string(error: impl std::fmt::Display) -> String {
    error.to_string()
}

impl Moto {
    /// Starts a server and sets up the account.
    pub fn start(logs: &Path) -> Outcome<Self> {
        let address = ports::free_address();
        let mut command = crate::command(ensure_installed("moto", &["moto_server"])?);
        command.args([
            "-H",
            &address.ip().to_string(),
            "-p",
            &address.port().to_string(),
        ]);
        let process = Process::spawn(command, logs, "moto").map_err(error_string)?;
        let mut moto = Self {
            address,
            process,
            admin: AwsKey::default(),
            role: String::new(),
            policy: String::new(),
            kms_key: String::new(),
            python: ensure_installed("moto", &["python"])?,
        };
        try_eventually(START_TIMEOUT, || {
            std::net::TcpStream::connect(address)
                .map(drop)
                .map_err(error_string)
        })?;
        let dummy_key = AwsKey {
            id: "a".to_owned(),
            secret: "a".to_owned(),
            token: String::new(),
        };
        let account = moto.run(&dummy_key, ACCOUNT_SETUP_SCRIPT)?;
        let account: Value = serde_json::from_str(&account).map_err(error_string)?;
        let field = |name: &str| account[name].as_str().unwrap_or_default().to_owned();
        moto.admin = AwsKey {
            id: field("id"),
            secret: field("secret"),
            token: String::new(),
        };
        (moto.role, moto.policy, moto.kms_key) = (field("role"), field("policy"), field("kms"));
        moto.run(
            &dummy_key,
            "import urllib.request as r
r.urlopen(r.Request(os.environ['MOTO'] + '/moto-api/reset-auth', b'0', {'content-type': 'text/plain'}))",
        )?;
        Ok(moto)
    }

    /// Returns the endpoint URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Runs a boto3 script with the given credentials and returns its output.
    pub fn run(&self, key: &AwsKey, script: &str) -> Outcome<String> {
        let mut command = crate::command(&self.python);
        command
            .args(["-c", &format!("{PRELUDE}{script}")])
            .env("MOTO", self.url())
            .env("AWS_ACCESS_KEY_ID", &key.id)
            .env("AWS_SECRET_ACCESS_KEY", &key.secret);
        if !key.token.is_empty() {
            command.env("AWS_SESSION_TOKEN", &key.token);
        }
        let output = command.output().map_err(error_string)?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// Returns temporary credentials for the role, like those of an EC2 instance.
    pub fn assume_role(&self) -> Outcome<AwsKey> {
        self.assume(&self.role)
    }

    /// Returns temporary credentials for the role with this ARN.
    pub fn assume(&self, arn: &str) -> Outcome<AwsKey> {
        let script = format!(
            "key = client('sts').assume_role(RoleArn='{arn}', RoleSessionName='machine')['Credentials']
print(key['AccessKeyId'], key['SecretAccessKey'], key['SessionToken'])"
        );
        let output = self.run(&self.admin, &script)?;
        let mut words = output.split(' ').map(str::to_owned);
        let mut word = || {
            words
                .next()
                .ok_or("incomplete credentials in the script's output")
        };
        Ok(AwsKey {
            id: word()?,
            secret: word()?,
            token: word()?,
        })
    }

    /// Returns whether `key` is currently valid. Fails unless a valid key has read-only access.
    pub fn grants_read_access(&self, key: &AwsKey) -> Outcome<bool> {
        let script = "
from botocore.exceptions import ClientError
s3 = client('s3')
try:
    print(s3.list_buckets()['Buckets'][0]['Name'])
except ClientError as error:
    print(error.response['Error']['Code'])
    sys.exit()
try:
    s3.create_bucket(Bucket='others')
    print('too much')
except ClientError:
    pass
";
        let output = self.run(key, script)?;
        match output.as_str() {
            "orders" => Ok(true),
            "InvalidAccessKeyId" => Ok(false),
            other => Err(other.to_owned()),
        }
    }

    /// Returns the existing IAM users that Tenure created.
    pub fn users(&self) -> Outcome<Vec<String>> {
        let script = "[print(u['UserName']) for u in client('iam').list_users()['Users'] if u['UserName'] not in ('admin', 'logins')]";
        let names = self.run(&self.admin, script)?;
        Ok(names.lines().map(str::to_owned).collect())
    }
}
