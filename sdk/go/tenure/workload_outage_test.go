package tenure

// Failures that a real server does not produce on request.

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"net/url"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"tenure.example/sdk/go/tenurev1"
)

// mintFrom scripts a mint of spiffe://test/service.
func mintFrom(ca *identity, sequence string, ttl time.Duration) script {
	return script{func(request proto.Message) any {
		var fields struct{ CSR string }
		_ = json.Unmarshal(request.(*tenurev1.WriteRequest).Data, &fields)
		block, _ := pem.Decode([]byte(fields.CSR))
		leaf := &x509.Certificate{
			SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(ttl), URIs: []*url.URL{{Scheme: "spiffe", Host: "test", Path: "/service"}},
			Subject: pkix.Name{SerialNumber: "entity", ExtraNames: []pkix.AttributeTypeAndValue{{Type: dnQualifier, Value: sequence}}},
		}
		der := must(x509.CreateCertificate(rand.Reader, leaf, ca.certificate, must(x509.ParseCertificateRequest(block.Bytes)).PublicKey, ca.key))
		certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
		return &tenurev1.WriteResponse{Data: must(json.Marshal(Data{"certificate": string(certificate)}))}
	}}
}

// mountSPIFFE scripts a mount whose watch never responds.
func mountSPIFFE(t *testing.T, ttl time.Duration) (*fake, *identity) {
	f, ca := newFake(t), newCA(nil, "first")
	f.on("KvService/Watch", script{hang}).on("SecretsService/Read", trustPage(1, false, ca))
	return f.on("SecretsService/Write", mintFrom(ca, "1", ttl)), ca
}

func TestAWorkloadIdentityNeedsTheTrustList(t *testing.T) {
	t.Parallel()
	f, _ := mountSPIFFE(t, time.Hour)
	f.on("SecretsService/Read", script{denied})
	expectMessage(t, errorOf(newSession(t, f).WorkloadIdentity(ctx, "role")), "failed to read spiffe/trust/current")
}

func TestANewerIdentityIsUsedAfterItsTrustList(t *testing.T) {
	t.Parallel()
	f, first := mountSPIFFE(t, shortTTL)
	second := newCA(nil, "second")
	f.on("SecretsService/Write", mintFrom(first, "1", shortTTL), mintFrom(second, "2", time.Hour))
	f.on("SecretsService/Read", trustPage(1, false, first), trustPage(2, false, second))
	source := must(newSession(t, f).WorkloadIdentity(ctx, "role"))
	for certificate := range source.Certificates().Updates(ctx) {
		if certificate.Leaf.Issuer.CommonName == "second" {
			break
		}
	}
	expect(t, source.trust.list.Load().sequence, 2)
}

func TestAWorkloadIdentitySurvivesFailuresUntilItExpires(t *testing.T) {
	t.Parallel()
	f, _ := mountSPIFFE(t, 2*shortTTL)
	f.on("KvService/Watch", script{denied})
	source := must(newSession(t, f).WorkloadIdentity(ctx, "role"))
	f.on("SecretsService/Write", script{denied}).on("SecretsService/Read", script{sealed})
	leaf := leafOf(source)

	eventually(t, "a renewal fails", func() bool { return source.Certificates().LastError() != nil })
	clientErr, serverErr := handshake(source.ClientConfig("spiffe://test/service"), source.ServerConfig())
	expect(t, []error{clientErr, serverErr}, []error{nil, nil})
	eventually(t, "the certificate expires", func() bool { return errorOf(source.Certificates().Current()) != nil })
	expect(t, time.Until(leaf.NotAfter) < 100*time.Millisecond, true)
}

func TestADisabledEntityDropsItsKey(t *testing.T) {
	t.Parallel()
	disabled := script{failure(codes.InvalidArgument, "ENTITY_DISABLED", "no")}
	for method, trigger := range map[string]func(*TLSSource){
		"SecretsService/Read":      func(s *TLSSource) { notify(s.trust.wanted) },
		"AuthService/LoginAppRole": func(s *TLSSource) { s.certificates.session.login.life.markDue() },
	} {
		f, _ := mountSPIFFE(t, time.Hour)
		source := must(newSession(t, f).WorkloadIdentity(ctx, "role"))
		f.on("SecretsService/Write", script{hang}).on(method, disabled)
		trigger(source)
		eventually(t, method+" drops the key", func() bool { return errorOf(source.Certificates().Current()) != nil })
	}
}

func TestAFailedLoginDropsTheKeyOnlyWithoutAccess(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		login            error
		isTokenRejected  bool
		expectsKeyToStay bool
	}{
		"early login": {wrongLogin, false, true},
		"outage":      {failure(codes.ResourceExhausted, "RATE_LIMITED", "no"), true, true},
		"no access":   {wrongLogin, true, false},
	} {
		f, _ := mountSPIFFE(t, time.Hour)
		session := newSession(t, f)
		source := must(session.WorkloadIdentity(ctx, "role"))
		f.on("AuthService/LoginAppRole", script{c.login})
		current, _, _ := session.state()
		if c.isTokenRejected {
			current.life.invalidate()
		}
		current.life.markDue()

		eventually(t, "a login fails", func() bool { return session.LastError() != nil })
		_, nextFailure, _ := session.state()
		<-nextFailure
		eventually(t, name, func() bool { return hasKey(source) == c.expectsKeyToStay })
	}
}

func TestADeniedNameIsNotMintedAtEachChange(t *testing.T) {
	t.Parallel()
	f, ca := mountSPIFFE(t, time.Hour)
	session := newSession(t, f)
	w := &workload{session: session, mount: "spiffe", mintWanted: make(chan struct{}, 1)}
	w.certificates = newHandle(session, &entry[Certificate]{})
	w.trust = newTrustStore(w.certificates.scope, session.Client(), w.mount)
	expect(t, w.renew(ctx), nil)

	for i, step := range []struct {
		page  script
		mints int
	}{
		{trustPage(2, false, ca, Data{"id": "spiffe://test/service"}), 1},
		{trustPage(3, false, ca, Data{"id": "spiffe://test/other"}), 0},
		{trustPage(4, false, ca, Data{"id": "spiffe://test/service", "before": 4}), 1},
		{trustPage(4, false, ca), 0},
	} {
		f.on("SecretsService/Read", step.page)
		expect(t, w.readList(ctx), nil)
		expect(t, []int{i, len(w.mintWanted)}, []int{i, step.mints})
		if step.mints > 0 {
			<-w.mintWanted
		}
	}
}
