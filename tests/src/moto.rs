//! AWS, as moto plays it: a server of its own for the test that needs it. It judges signatures and policies from the moment
//! that it is there. AWS's own client speaks to it, boto3.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::process::Process;
use crate::server_cluster::Outcome;
use crate::{installed, ports, try_eventually};

const BOUND: Duration = Duration::from_secs(60);

/// What each script begins with.
const PRELUDE: &str = "
import boto3, json, os, sys
from botocore.config import Config
def client(name):
    return boto3.client(name, region_name='us-east-1', endpoint_url=os.environ['MOTO'],
                        config=Config(retries={'total_max_attempts': 1}, connect_timeout=5, read_timeout=20))
";

/// An administrator with a key, a role that anybody in the account may assume, a bucket, a key of KMS.
const ACCOUNT: &str = r#"
iam, everything = client('iam'), {'Version': '2012-10-17', 'Statement': [{'Effect': 'Allow', 'Action': '*', 'Resource': '*'}]}
iam.create_user(UserName='admin')
iam.put_user_policy(UserName='admin', PolicyName='all', PolicyDocument=json.dumps(everything))
trust = {'Version': '2012-10-17', 'Statement': [{'Effect': 'Allow', 'Action': 'sts:AssumeRole', 'Principal': {'AWS': '*'}}]}
role = iam.create_role(RoleName='web', Path='/apps/', AssumeRolePolicyDocument=json.dumps(trust))
iam.put_role_policy(RoleName='web', PolicyName='all', PolicyDocument=json.dumps(everything))
reader = {'Version': '2012-10-17', 'Statement': [{'Effect': 'Allow', 'Action': 's3:ListAllMyBuckets', 'Resource': '*'}]}
policy = iam.create_policy(PolicyName='reader', PolicyDocument=json.dumps(reader))
iam.create_group(GroupName='apps')
client('s3').create_bucket(Bucket='orders')
key = iam.create_access_key(UserName='admin')['AccessKey']
print(json.dumps({'id': key['AccessKeyId'], 'secret': key['SecretAccessKey'], 'role': role['Role']['Arn'],
                  'policy': policy['Policy']['Arn'], 'kms': client('kms').create_key()['KeyMetadata']['KeyId']}))
"#;

/// An access key.
#[derive(Clone, Debug, Default)]
pub struct AwsKey {
    /// Its id.
    pub id: String,
    /// Its secret.
    pub secret: String,
    /// What a temporary one is shown with; empty: it is none.
    pub token: String,
}

/// A server. It ends with this.
pub struct Moto {
    /// Where it listens.
    pub address: SocketAddr,
    /// Its process, to pause it.
    pub process: Process,
    /// The key of the administrator.
    pub admin: AwsKey,
    /// ARN of a role.
    pub role: String,
    /// ARN of a policy that lets somebody list buckets.
    pub policy: String,
    /// A key of KMS.
    pub kms_key: String,
    python: PathBuf,
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

impl Moto {
    /// Starts a new one.
    pub fn start(logs: &Path) -> Outcome<Self> {
        let address = ports::free_address();
        let mut command = crate::command(installed("moto", &["moto_server"])?);
        command.args([
            "-H",
            &address.ip().to_string(),
            "-p",
            &address.port().to_string(),
        ]);
        let process = Process::spawn(command, logs, "moto").map_err(text)?;
        let mut moto = Self {
            address,
            process,
            admin: AwsKey::default(),
            role: String::new(),
            policy: String::new(),
            kms_key: String::new(),
            python: installed("moto", &["python"])?,
        };
        try_eventually(BOUND, || {
            std::net::TcpStream::connect(address)
                .map(drop)
                .map_err(text)
        })?;
        let anybody = AwsKey {
            id: "a".to_owned(),
            secret: "a".to_owned(),
            token: String::new(),
        };
        let made = moto.run(&anybody, ACCOUNT)?;
        let made: Value = serde_json::from_str(&made).map_err(text)?;
        let field = |name: &str| made[name].as_str().unwrap_or_default().to_owned();
        moto.admin = AwsKey {
            id: field("id"),
            secret: field("secret"),
            token: String::new(),
        };
        (moto.role, moto.policy, moto.kms_key) = (field("role"), field("policy"), field("kms"));
        moto.run(
            &anybody,
            "import urllib.request as r
r.urlopen(r.Request(os.environ['MOTO'] + '/moto-api/reset-auth', b'0', {'content-type': 'text/plain'}))",
        )?;
        Ok(moto)
    }

    /// Its address as a URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Runs a script with AWS's client, by these keys, and gives what it prints.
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
        let said = command.output().map_err(text)?;
        match said.status.success() {
            true => Ok(String::from_utf8_lossy(&said.stdout).trim().to_owned()),
            false => Err(String::from_utf8_lossy(&said.stderr).into_owned()),
        }
    }

    /// A temporary key of the role, such as a machine has.
    pub fn assume_role(&self) -> Outcome<AwsKey> {
        let script = format!(
            "key = client('sts').assume_role(RoleArn='{}', RoleSessionName='machine')['Credentials']
print(key['AccessKeyId'], key['SecretAccessKey'], key['SessionToken'])",
            self.role
        );
        let said = self.run(&self.admin, &script)?;
        let mut words = said.split(' ').map(str::to_owned);
        let mut word = || words.next().ok_or("that is no key");
        Ok(AwsKey {
            id: word()?,
            secret: word()?,
            token: word()?,
        })
    }

    /// Whether a key works now, and has the rights of a reader and no others.
    pub fn lets_read(&self, key: &AwsKey) -> Outcome<bool> {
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
        let said = self.run(key, script)?;
        match said.as_str() {
            "orders" => Ok(true),
            "InvalidAccessKeyId" => Ok(false),
            other => Err(other.to_owned()),
        }
    }

    /// The users that Tenure has made and that are there now.
    pub fn users(&self) -> Outcome<Vec<String>> {
        let script = "[print(u['UserName']) for u in client('iam').list_users()['Users'] if u['UserName'] not in ('admin', 'logins')]";
        let names = self.run(&self.admin, script)?;
        Ok(names.lines().map(str::to_owned).collect())
    }
}
