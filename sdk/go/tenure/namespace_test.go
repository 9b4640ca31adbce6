package tenure

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"tenure.example/sdk/go/tenurev1"
)

const supportCheck = "NamespaceService/CheckNamespaceSupport"

var (
	confirmShop = script{&tenurev1.CheckNamespaceSupportResponse{NamespacePath: "shop/"}}
	dropHeader  = script{&tenurev1.CheckNamespaceSupportResponse{}}
)

func namespacesOf(calls []received) (namespaces [][]string) {
	for _, call := range calls {
		namespaces = append(namespaces, call.header.Get(namespaceKey))
	}
	return namespaces
}

func TestNamespacePathsAreValidated(t *testing.T) {
	client := newClient(t, deadAddress, WithNamespace("other"))

	for _, path := range []string{"", " ", "/", "root", "// root /", "\troot\r\n"} {
		expect(t, must(client.WithNamespace(path)).Namespace(), "")
	}
	for _, path := range []string{"a", "Shop/e.u-_1", strings.Repeat("a", 64), "a/b/c/d/e/f/g/h"} {
		expect(t, must(client.WithNamespace(path)).Namespace(), path+"/")
		expect(t, must(client.WithNamespace("/"+path+"/")).Namespace(), path+"/")
	}
	for _, path := range []string{"Root", "root/a", "a/sys", "a//b", "a/..", "a.", "a b", "a\n", "é", "/\troot",
		strings.Repeat("a", 65), strings.Repeat("a/", 9)} {
		expectMessage(t, errorOf(client.WithNamespace(path)), "invalid namespace")
	}

	expect(t, client.Namespace(), "other/")
}

func TestTheEnvironmentSelectsTheNamespace(t *testing.T) {
	for _, test := range []struct{ tenure, bao, vault, want string }{
		{want: "earlier/"},
		{tenure: "root", bao: "a", vault: "b"},
		{bao: "a", vault: "b", want: "a/"},
		{vault: "b", want: "b/"},
	} {
		t.Setenv("TENURE_NAMESPACE", test.tenure)
		t.Setenv("BAO_NAMESPACE", test.bao)
		t.Setenv("VAULT_NAMESPACE", test.vault)

		expect(t, newClient(t, deadAddress, WithNamespace("earlier"), FromEnv()).Namespace(), test.want)
		expect(t, newClient(t, deadAddress).Namespace(), "")
	}

	t.Setenv("BAO_NAMESPACE", "..")
	expectMessage(t, errorOf(New(FromEnv(), WithAddresses(deadAddress))), "BAO_NAMESPACE")
	expect(t, newClient(t, deadAddress, FromEnv(), WithNamespace("a")).Namespace(), "a/")
}

func TestNothingIsSentAfterAFailedCheck(t *testing.T) {
	for _, response := range []script{
		dropHeader,
		{unknownMethod},
		{failure(codes.NotFound, "NO_NAMESPACE", "no")},
		{failure(codes.FailedPrecondition, "REJECTED", "no")},
		{invalidToken},
		{&tenurev1.CheckNamespaceSupportResponse{NamespacePath: "other/"}},
	} {
		f := newFake(t).on(supportCheck, response)
		client := newClient(t, f.address, WithNamespace("shop"))

		for method, err := range map[string]error{
			"KvService/GetSecret":      errorOf(client.KV("").Get(ctx, "a")),
			"SecretsService/Write":     errorOf(client.Write(ctx, "sys/mounts/a", nil)),
			"AuthService/LoginAppRole": errorOf(client.NewSession(ctx, AppRole("role", "secret"))),
			"KvService/Watch":          errorOf(client.KV("").Watch(ctx, "a").Next()),
			"LeaseService/KeepAlive":   errorOf(tenurev1.NewLeaseServiceClient(client).KeepAlive(ctx)),
		} {
			expectError(t, err, ErrNamespaceUnsupported)
			expect(t, status.Code(err), codes.FailedPrecondition)
			expect(t, maybeApplied(err), false)
			expect(t, isRejection(err), false)
			expect(t, len(f.received(method)), 0)
		}
	}
}

func TestEachAddressIsCheckedOnceAndWithoutAToken(t *testing.T) {
	proxied := newFake(t).on(supportCheck, dropHeader)
	f := newFake(t).on(supportCheck, script{lost}, confirmShop).on("KvService/GetSecret", secretVersion(1))
	client := newClient(t, proxied.address+","+f.address, WithNamespace("shop"), WithToken("token"))

	must(client.KV("").Get(ctx, "a"))
	must(client.KV("").Get(metadata.AppendToOutgoingContext(ctx, namespaceKey, "other"), "a"))
	must(must(client.WithNamespace("root")).KV("").Get(ctx, "a"))

	expect(t, tokensOf(f.received(supportCheck)), []string{"", ""})
	expect(t, namespacesOf(f.received("KvService/GetSecret")), "[[shop/] [shop/] []]")
	expect(t, len(proxied.received("KvService/GetSecret")), 0)
}

func TestACheckOutlastsItsConnection(t *testing.T) {
	f := newFake(t).on(supportCheck, confirmShop).on("SecretsService/Write", script{&tenurev1.WriteResponse{}})
	client := newClient(t, f.address, WithNamespace("shop"))

	must(client.Write(ctx, "kv/a", nil))
	client.transport.reconnect()
	must(client.Write(ctx, "kv/a", nil))

	expect(t, len(f.received(supportCheck)), 1)
}

func TestACheckDoesNotCoverAnotherNamespace(t *testing.T) {
	f := newFake(t).on(supportCheck, confirmShop).on("KvService/GetSecret", secretVersion(1))
	client := newClient(t, f.address, WithNamespace("shop"))
	must(client.KV("").Get(ctx, "a"))

	expectError(t, errorOf(must(client.WithNamespace("bank")).KV("").Get(ctx, "a")), ErrNamespaceUnsupported)

	expect(t, namespacesOf(f.received("KvService/GetSecret")), "[[shop/]]")
}

func TestCallsOnTheNodeIgnoreTheNamespace(t *testing.T) {
	f := newFake(t).on("SealService/Unseal", script{&tenurev1.UnsealResponse{Status: &tenurev1.SealStatus{}}})
	client := newClient(t, f.address, WithNamespace("shop"))

	must(tenurev1.NewSealServiceClient(client).Unseal(ctx, &tenurev1.UnsealRequest{}))

	expect(t, namespacesOf(f.received("SealService/Unseal")), "[[]]")
	expect(t, len(f.received(supportCheck)), 0)
}

func TestAWriteIsRetriedAfterANamespaceChanged(t *testing.T) {
	changed := failure(codes.Aborted, "NAMESPACE_CHANGED", "no")
	f := newFake(t).on("SecretsService/Write", script{changed}, script{&tenurev1.WriteResponse{}})

	must(newClient(t, f.address).Write(ctx, "shop/kv/a", nil))

	expect(t, len(f.received("SecretsService/Write")), 2)
}

func TestARejectedLoginCanBeSentToAnotherNamespace(t *testing.T) {
	f := newFake(t).on(supportCheck, confirmShop).on("AuthService/LoginAppRole", script{wrongLogin}, loginAs("token", time.Hour))

	must(newClient(t, f.address).NewSession(ctx, AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		expectError(t, errorOf(c.Login(ctx, AppRole("role", "secret"))), ErrWrongCredentials)
		return must(c.WithNamespace("shop")).Login(ctx, AppRole("role", "secret"))
	})))

	expect(t, namespacesOf(f.received("AuthService/LoginAppRole")), "[[] [shop/]]")
}

// createNamespace returns a client for a new child, which has kv and the administrator ann.
func createNamespace(parent *Client, name string) *Client {
	created := must(tenurev1.NewNamespaceServiceClient(parent).WriteNamespace(ctx, &tenurev1.WriteNamespaceRequest{Name: name}))
	child := must(parent.WithNamespace(created.Namespace.Path))

	must(child.Write(ctx, "sys/mounts/secret", Data{"type": "kv-v2"}))
	must(child.KV("").Put(ctx, "owner", Data{"name": name}))
	must(child.Write(ctx, "sys/policies/acl/admin", Data{"policy": `path "*" { capabilities = ["create", "read", "update"] }`}))
	must(child.Write(ctx, "sys/auth/staff", Data{"type": "userpass"}))
	must(child.Write(ctx, "auth/staff/users/ann", Data{"password": name, "token_policies": "admin"}))
	return child
}

func testNamespaces(t *testing.T, root *Client) {
	shop := createNamespace(root, "shop")
	eu := createNamespace(shop, "eu")

	expect(t, must(eu.KV("").Get(ctx, "owner")).Data["name"], "eu")
	expectError(t, errorOf(root.KV("").Get(ctx, "owner")), ErrNotFound)
	expectError(t, errorOf(must(root.WithNamespace("unknown")).KV("").Get(ctx, "ready")), ErrPermissionDenied)

	must(root.Write(ctx, "shop/eu/sys/mounts/prefixed", Data{"type": "kv"}))
	expect(t, must(eu.Read(ctx, "sys/mounts/prefixed", nil)).Data["type"], "kv")
	expect(t, must(root.Write(ctx, "shop/auth/staff/login/ann", Data{"password": "shop"})).Auth.Policies, "[admin default]")

	stream := must(tenurev1.NewKvServiceClient(eu).Watch(ctx, &tenurev1.KvServiceWatchRequest{Mount: "secret", Path: "owner"}))
	expect(t, string(must(stream.Recv()).Events[0].Data), `{"name":"eu"}`)

	for _, test := range []func(*testing.T, *Client){testKV, testWatch, testTransit, testLogins, testTLS} {
		test(t, eu)
	}
}

func testNamespaceSessions(t *testing.T, root *Client) {
	team := createNamespace(root, "team")
	session := must(team.NewSession(ctx, Userpass("ann", "team").WithMount("staff")))
	defer session.Close()
	secret := must(session.TrackSecret(ctx, "", "owner"))

	must(team.Write(ctx, "sys/leases/revoke-prefix/auth/staff", nil))
	must(team.KV("").Put(ctx, "owner", Data{"name": "next"}))
	eventually(t, "the next login reads the change", func() bool { return must(secret.Current()).Version == 2 })

	accessor := must(session.Client().LookupSelf(ctx)).Accessor
	expectError(t, errorOf(must(session.Client().WithNamespace("")).KV("").Get(ctx, "ready")), ErrInvalidToken)
	expect(t, must(session.Client().LookupSelf(ctx)).Accessor, accessor)

	certificate := must(session.MaintainCertificate(ctx, mountCA(team, "pki")))
	must(root.Delete(ctx, "sys/namespaces/team"))
	eventually(t, "the secret is withdrawn", func() bool { return errorOf(secret.Current()) != nil })
	eventually(t, "the lease is invalid", func() bool { return errors.Is(errorOf(certificate.Current()), ErrExpired) })
}

func testLoginInAParent(t *testing.T, root *Client) {
	child := createNamespace(createNamespace(root, "parent"), "child")
	session := must(child.NewSession(ctx, AuthFunc(func(ctx context.Context, c *Client) (*TokenInfo, error) {
		return must(c.WithNamespace("parent")).Login(ctx, Userpass("ann", "parent").WithMount("staff"))
	})))
	defer session.Close()
	expect(t, must(session.Client().RenewSelf(ctx, time.Hour)).TTL, time.Hour)

	certificates := must(session.MaintainCertificate(ctx, mountCA(child, "pki")))
	first := must(certificates.Current()).Lease.ID
	expect(t, child.RevokeLease(ctx, first), nil)
	eventually(t, "the certificate is replaced", func() bool { return must(certificates.Wait(ctx)).Lease.ID != first })

	must(root.Delete(ctx, "parent/sys/namespaces/child"))
	eventually(t, "the lease is invalid", func() bool { return errors.Is(errorOf(certificates.Current()), ErrExpired) })
}

func testMountInAChild(t *testing.T, root *Client) {
	outer := createNamespace(root, "outer")
	inner := createNamespace(outer, "inner")
	session := must(outer.NewSession(ctx, Userpass("ann", "outer").WithMount("staff")))
	defer session.Close()

	request := mountCA(inner, "pki")
	request.Mount = "inner/pki"
	certificates := must(session.MaintainCertificate(ctx, request))

	first := must(certificates.Current()).Lease.ID
	expect(t, inner.RevokeLease(ctx, first), nil)
	eventually(t, "the certificate is replaced", func() bool { return must(certificates.Wait(ctx)).Lease.ID != first })
}
