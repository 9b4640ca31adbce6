//! Tests of interpreting connection strings.

use tenure_core::{
    barrier::NameHash,
    state::ConnectionKey,
    types::{MountId, Secret},
};

use super::*;

fn address(url: &str) -> Result<Address, String> {
    Address::parse(&DatabaseServer {
        plugin: tenure_backends::database::POSTGRESQL_PLUGIN,
        connection: ConnectionKey {
            mount: MountId::from_slice(&[1; 16]).unwrap(),
            name: NameHash::ROOT,
        },
        node: None,
        tls_server_name: String::new(),
        url: url.to_owned(),
        username: "ad@min".to_owned(),
        password: Secret::new(String::new()),
        next_password: None,
        ca_certificates: String::new(),
        certificate: Secret::new(String::new()),
        connections_max: 1,
    })
}

fn hosts(url: &str) -> Vec<String> {
    let hosts = address(url).unwrap().hosts;
    hosts.iter().map(Host::to_string).collect()
}

#[test]
fn credentials_cannot_change_the_address() {
    for url in [
        "postgresql://{{username}}:{{password}}@db:5433/app?sslmode=disable",
        "postgresql://{{username}}:{{password}}@db:5433/app?sslmode=disable&connect_timeout=3",
        "host=db port=5433 user={{username}} sslmode=disable password={{password}} dbname=app",
        "host='db' port='5433' user='{{username}}' sslmode='disable' dbname='app'",
        "postgresql://db:5433/app?sslmode=disable",
    ] {
        let address = address(url).unwrap();
        let config = address.with_password("p@/?#:");
        assert_eq!(hosts(url), ["db:5433"], "{url}");
        assert_eq!(config.get_dbname(), Some("app"));
        assert_eq!(config.get_user(), Some("ad@min"));
        assert_eq!(config.get_password(), Some(&b"p@/?#:"[..]));
        assert_eq!(address.tls, TlsMode::Disable);
    }
    let with_inline_password = address("postgresql://u:own@db/app").unwrap();
    assert_eq!(
        with_inline_password.with_password("p").get_password(),
        Some(&b"own"[..])
    );
    assert_eq!(with_inline_password.tls, TlsMode::VerifyFull);
}

#[test]
fn the_user_name_keeps_its_suffix() {
    let address = address("postgresql://{{username}}.project:{{password}}@db").unwrap();
    assert_eq!(address.config.get_user(), Some("ad@min.project"));
}

#[test]
fn hosts_are_paired_with_ports() {
    assert_eq!(hosts("postgres://a:1,b/d"), ["a:1", "b:5432"]);
    assert_eq!(hosts("host=a,b port=7"), ["a:7", "b:7"]);
    assert_eq!(hosts("postgres://a/d?port=7"), ["a:7"]);
    assert_eq!(hosts("postgres://a:1/d?host=b"), ["b:1"]);
    assert_eq!(hosts("hostaddr=10.0.0.1"), ["10.0.0.1:5432"]);
    assert_eq!(hosts("postgres:///d?host=/run"), ["/run/.s.PGSQL.5432"]);
}

#[test]
fn connect_timeout_replaces_the_default() {
    for (value, seconds) in [("2", 2), ("30", 30), ("0", 5), ("-1", 5)] {
        let address = address(&format!("host=h connect_timeout={value}")).unwrap();
        assert_eq!(address.connect_timeout.as_secs(), seconds);
    }
}

#[test]
fn server_settings_become_options() {
    let url = r"host=h options='-c a=b' search_path='x, -c y\\' keepalives_count=3";
    let config = address(url).unwrap().config;
    assert_eq!(
        config.get_options(),
        Some(r"-c a=b -c search_path=x,\ -c\ y\\")
    );
}

#[test]
fn errors_name_the_parameter_but_quote_no_value() {
    for (url, expected) in [
        ("postgresql://u:canary@db/app?sslmode=canary", "sslmode"),
        ("canary", "key=value"),
        ("postgresql://h?canary!=1", "invalid name"),
        ("postgresql://h:canary", "port"),
        ("host=h sslkey=canary", "tls_certificate"),
        ("host=h sslcrl=canary", "sslcrl"),
        ("host=h gssencmode=require", "gssencmode"),
        ("dbname=canary", "no host"),
        ("host=a,b,c port=1,2", "port"),
        ("host=a,b hostaddr=10.0.0.1", "hostaddr"),
        (
            "host=h ssl_min_protocol_version=TLSv1.3 ssl_max_protocol_version=TLSv1.2",
            "exceeds",
        ),
    ] {
        let problem = address(url).err().unwrap();
        assert!(problem.contains(expected), "{problem}");
        assert!(!problem.contains("canary"), "{problem}");
    }
}

#[test]
fn the_password_keeps_its_prefix() {
    let address = address("host=h password=endpoint=e1;{{password}}").unwrap();
    assert_eq!(
        address.with_password("p").get_password(),
        Some(&b"endpoint=e1;p"[..])
    );
}

#[test]
fn only_disable_and_verify_ca_weaken_verification() {
    for (parameters, expected) in [
        ("", TlsMode::VerifyFull),
        ("sslmode=", TlsMode::VerifyFull),
        ("sslmode=allow", TlsMode::VerifyFull),
        ("sslmode=prefer", TlsMode::VerifyFull),
        ("sslmode=require", TlsMode::VerifyFull),
        ("requiressl=0", TlsMode::VerifyFull),
        ("sslmode=disable&ssl=true", TlsMode::VerifyFull),
        ("sslmode=verify-ca", TlsMode::VerifyCa),
        ("sslmode=require&sslmode=disable", TlsMode::Disable),
    ] {
        let address = address(&format!("postgres://h?{parameters}")).unwrap();
        assert_eq!(address.tls, expected, "{parameters}");
    }
}

/// Covers every keyword of libpq 18. None may reach the server as a setting.
#[test]
fn each_libpq_parameter_is_accepted_or_rejected_by_name() {
    let accepted = "host=h hostaddr=10.0.0.1 port=1 dbname=d user=u password=p channel_binding=require \
        connect_timeout=1 client_encoding=UTF8 options= application_name=a fallback_application_name=a \
        keepalives=1 keepalives_idle=1 keepalives_interval=1 keepalives_count=1 tcp_user_timeout=1 \
        replication=false gssencmode=prefer sslmode=require requiressl=1 sslnegotiation=direct \
        sslcompression=0 sslcertmode=allow sslrootcert=system sslsni=0 ssl_min_protocol_version=TLSv1.2 \
        ssl_max_protocol_version=TLSv1.3 min_protocol_version=3.0 max_protocol_version=latest \
        gssdelegation=0 target_session_attrs=primary load_balance_hosts=random";
    for parameter in accepted.split(' ') {
        let address = address(&format!("host=h {parameter}")).unwrap();
        assert_eq!(address.config.get_options(), None, "{parameter}");
    }
    let rejected = "passfile require_auth replication sslcert sslkey sslkeylogfile sslpassword sslcertmode \
        sslcrl sslcrldir requirepeer min_protocol_version krbsrvname gsslib gssdelegation scram_client_key \
        scram_server_key service oauth_issuer oauth_client_id oauth_client_secret oauth_scope";
    for name in rejected.split(' ') {
        let problem = address(&format!("host=h {name}=canary")).err().unwrap();
        assert!(
            problem.contains(&format!("{name} is not supported")),
            "{problem}"
        );
        assert!(!problem.contains("canary"), "{problem}");
    }
}
