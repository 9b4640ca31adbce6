//! Tenure finds the writable host of a connection, and verifies its certificate as `sslmode` says.

use std::net::{SocketAddr, TcpListener};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use tenure_tests::ports;
use tenure_tests::server_cluster::TestCa;

use super::fixture::{Fixture, expect_error};
use super::*;
use crate::run;

/// Returns the fields that move a connection to these hosts.
fn connection_fields(hosts: &[SocketAddr], parameters: &str) -> serde_json::Value {
    let hosts: Vec<_> = hosts.iter().map(SocketAddr::to_string).collect();
    let url = format!("postgresql://{}/postgres?{parameters}", hosts.join(","));
    json!({"connection_url": url, "same_database": true})
}

#[test]
#[ignore = "system: other programs"]
fn users_are_revoked_on_the_new_primary_after_a_switchover() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let standby = db.database.start_standby(&scenario.logs().join("standby"))?;
        let (old, new) = (db.database.address, standby.address);
        let read_write = "sslmode=disable&target_session_attrs=read-write";
        expect_error(db.configure(connection_fields(&[new], read_write)).await?, "read-only")?;
        let on_standby =
            connection_fields(&[new, old], "sslmode=disable&target_session_attrs=standby");
        expect_error(db.configure(on_standby).await?, "target_session_attrs")?;
        let mut users = Vec::new();
        for target in ["read-write", "primary", "any"] {
            let parameters = format!("sslmode=disable&target_session_attrs={target}");
            db.configure(connection_fields(&[new, old], &parameters)).await?.must_be(204)?;
            users.push(db.issue("app").await?);
        }
        wait_until("the standby has the users", DB_TIMEOUT, async || {
            ensure!(standby.users()?.len() == users.len(), "not yet");
            Ok(())
        })
        .await?;

        // The old primary becomes read-only without closing Tenure's sessions.
        db.database.sql("ALTER SYSTEM SET default_transaction_read_only = on")?;
        db.database.sql("SELECT pg_reload_conf()")?;
        wait_until("the old primary is read-only", DB_TIMEOUT, async || {
            db.expect_query("SHOW transaction_read_only", "on")
        })
        .await?;
        expect_error(db.revoke(&users[0]).await?, "read-only")?;
        standby.sql("SELECT pg_promote()")?;
        wait_until("the users are revoked", DB_TIMEOUT, async || {
            let revoked = db.http.request("POST", "sys/leases/revoke-prefix/db", "");
            revoked.await?.must_be(204)
        })
        .await?;
        ensure!(standby.users()?.is_empty(), "the new primary still has users");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_silent_host_does_not_hide_the_next_one() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        // The kernel accepts connections, but nothing responds.
        let silent = TcpListener::bind((ports::loopback(), 0))?;
        let hosts = [silent.local_addr()?, db.database.address];
        db.configure(connection_fields(&hosts, "sslmode=disable&connect_timeout=2"))
            .await?
            .must_be(204)?;
        let user = db.issue("app").await?;
        db.revoke_fully(&user).await?;
        // Exactly two connections tried the unresponsive host: the one that verified the
        // configuration, and the pool's first connection.
        silent.set_nonblocking(true)?;
        let attempts = silent.incoming().map_while(Result::ok).count();
        ensure!(attempts == 2, "{attempts} attempts");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn certificates_are_verified_as_sslmode_says() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let host = [db.database.address];
        let with_ca = |mode: &str, ca: &str| {
            let mut fields = connection_fields(&host, &format!("sslmode={mode}"));
            fields["tls_ca"] = json!(ca);
            fields
        };
        let (ca, other_ca) = (TestCa::new()?, TestCa::new()?);
        let other_name = [192, 0, 2, 1].into();
        let (certificate, key) =
            ca.issue_server_certificate(&scenario.dir().join("tls"), other_name)?;
        let read = |path| std::fs::read_to_string(path);
        db.database.enable_tls(&read(certificate)?, &read(key)?)?;
        db.configure(with_ca("verify-ca", ca.pem())).await?.must_be(204)?;
        db.issue("app").await?;
        for (mode, ca) in
            [("verify-full", ca.pem()), ("require", ca.pem()), ("verify-ca", other_ca.pem())]
        {
            expect_error(db.configure(with_ca(mode, ca)).await?, "invalid peer certificate")?;
        }

        let ca_file = scenario.dir().join("ca.pem");
        let from_file = with_ca(&format!("verify-ca&sslrootcert={}", ca_file.display()), "");
        expect_error(db.configure(from_file.clone()).await?, "sslrootcert")?;
        std::fs::write(&ca_file, ca.pem())?;
        db.configure(from_file).await?.must_be(204)?;

        // `openssl req -x509` marks a self-signed certificate as a CA.
        let self_signed = |name: String| {
            let mut parameters = CertificateParams::new([name])?;
            parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let key = KeyPair::generate()?;
            Ok::<_, rcgen::Error>((parameters.self_signed(&key)?.pem(), key.serialize_pem()))
        };
        let (certificate, key) = self_signed(host[0].ip().to_string())?;
        db.database.enable_tls(&certificate, &key)?;
        db.configure(with_ca("verify-full", &certificate)).await?.must_be(204)?;
        let (misnamed, key) = self_signed("db.invalid".to_owned())?;
        db.database.enable_tls(&misnamed, &key)?;
        for (mode, ca) in [("verify-full", &misnamed), ("verify-ca", &certificate)] {
            expect_error(db.configure(with_ca(mode, ca)).await?, "invalid peer certificate")?;
        }
        db.configure(with_ca("verify-ca", &misnamed)).await?.must_be(204).map(drop)
    });
}

#[test]
#[ignore = "system: other programs"]
fn tls_parameters_and_client_certificates_apply() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        let (host, ca) = ([db.database.address], TestCa::new()?);
        let (certificate, key) =
            ca.issue_server_certificate(&scenario.dir().join("tls"), host[0].ip())?;
        let read = |path| std::fs::read_to_string(path);
        db.database.sql("ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'")?;
        db.database.enable_tls(&read(certificate)?, &read(key)?)?;
        let with_ca = |parameters: &str| {
            let mut fields = connection_fields(&host, parameters);
            fields["tls_ca"] = json!(format!("\u{feff}{}", ca.pem()));
            fields
        };
        let mut unknown_ca = with_ca("sslmode=require");
        unknown_ca["tls_ca"] = json!(TestCa::new()?.pem());
        expect_error(db.configure(unknown_ca).await?, "invalid peer certificate")?;
        expect_error(
            db.configure(with_ca("ssl_min_protocol_version=TLSv1.3")).await?,
            "TLS handshake",
        )?;
        for parameters in [
            "",
            "sslmode=allow",
            "sslmode=prefer",
            "ssl=true&sslsni=0",
            "dbname=missing&database=postgres",
            "sslmode=verify-full&channel_binding=require&ssl_max_protocol_version=TLSv1.2",
        ] {
            db.configure(with_ca(parameters)).await?.must_be(204)?;
        }

        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, "admin");
        // With TLS 1.2, PostgreSQL accepts only this curve.
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = parameters.self_signed(&key)?.pem();
        db.database.require_client_certificate("admin", &certificate)?;
        let mut fields = with_ca("sslmode=verify-full");
        expect_error(db.configure(fields.clone()).await?, "client certificate")?;
        fields["tls_certificate"] = json!(format!("\u{feff}{certificate}"));
        fields["private_key"] = json!(format!("\u{feff}{}", key.serialize_pem()));
        fields["password"] = json!("");
        db.configure(fields.clone()).await?.must_be(204)?;
        db.database.require_client_certificate("admin", VERSION_1_CLIENT)?;
        fields["tls_certificate"] = json!(VERSION_1_CLIENT);
        fields["private_key"] = json!("");
        db.configure(fields).await?.must_be(204)?;
        let user = db.issue("app").await?;
        db.revoke_fully(&user).await
    });
}
