// The Go SDK's driver. tests/sdk/README.md describes the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"
	"time"

	"tenure.example/sdk/go/tenure"
)

type object = map[string]any

type request struct {
	Op, Path, Mount, Role, Token string
	Namespace, ID, Prefix, Share string
	Accessor                     string
	Shares, Threshold, Count     uint32
	Leases                       []struct{ Token, ID string }
	Seconds                      float64
	Addresses, Policies          []string
	Data                         object
	Timeout, TTL, Increment      float64
	CAFile                       string  `json:"ca_file"`
	RoleID                       string  `json:"role_id"`
	SecretID                     string  `json:"secret_id"`
	SecretIDFile                 string  `json:"secret_id_file"`
	LoginDelay                   float64 `json:"login_delay"`
}

type driver struct {
	client     *tenure.Client
	session    *tenure.Session
	users      *tenure.Handle[tenure.DatabaseCredential]
	secret     *tenure.Handle[tenure.KVSecret]
	watch      *tenure.KVWatch
	lease      *tenure.MaintainedLease
	leases     []*tenure.MaintainedLease
	leaseWatch *tenure.LeaseWatch
}

func main() {
	goroutines := runtime.NumGoroutine()
	requests, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	requests.UseNumber()
	var d driver
	for {
		var r request
		if err := requests.Decode(&r); err == io.EOF {
			break
		} else if err != nil {
			log.Fatal(err)
		}
		if err := responses.Encode(respond(d.execute(r))); err != nil {
			log.Fatal(err)
		}
	}
	// Closing only the client must end everything. grpc-go's own goroutines exit asynchronously.
	d.close()
	for deadline := time.Now().Add(20 * time.Second); runtime.NumGoroutine() > goroutines; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
			log.Fatal("goroutines are left after Close")
		}
	}
}

func respond(result object, err error) object {
	if err == nil {
		return object{"ok": result}
	}
	failure := object{"message": err.Error(), "transient": tenure.IsTransient(err), "maybe_applied": false}
	if e := new(tenure.Error); errors.As(err, &e) {
		failure["reason"] = e.Reason
		failure["maybe_applied"] = e.MaybeApplied
	}
	return object{"error": failure}
}

func (d *driver) close() {
	if d.client != nil {
		_ = d.client.Close()
	}
}

func (d *driver) execute(r request) (_ object, err error) {
	ctx := context.Background()
	if r.Timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, seconds(r.Timeout))
		defer cancel()
	}
	switch r.Op {
	case "connect":
		d.close()
		d.client, err = tenure.New(tenure.WithAddresses(r.Addresses...), tenure.WithCAFile(r.CAFile),
			tenure.WithToken(r.Token), tenure.WithNamespace(r.Namespace), tenure.WithTimeout(seconds(r.Timeout)))
	case "login":
		if d.session, err = d.client.NewSession(ctx, authMethod(r)); err == nil {
			d.client = d.session.Client()
		}
	case "session_error":
		err = d.session.LastError()
	case "kv_get":
		secret, err := d.client.KV(r.Mount).Get(ctx, r.Path)
		return object{"data": secret.Data}, err
	case "kv_put":
		version, err := d.client.KV("").Put(ctx, r.Path, r.Data)
		return object{"version": version}, err
	case "issue":
		_, err = d.client.IssueDatabaseCredential(ctx, "", r.Role)
	case "maintain":
		d.users, err = d.session.MaintainDatabaseCredential(ctx, r.Mount, r.Role)
	case "user":
		user, err := d.users.Current()
		return object{"username": user.Username, "password": user.Password.Expose()}, err
	case "track":
		d.secret, err = d.session.TrackSecret(ctx, "", r.Path)
	case "secret":
		secret, err := d.secret.Current()
		return object{"data": secret.Data}, err
	case "secret_error":
		err = d.secret.LastError()
	case "watch":
		d.watch = d.client.KV("").Watch(ctx, r.Path)
	case "next":
		changes, err := d.watch.Next()
		events := []object{}
		for _, event := range changes.Events {
			operation := strings.TrimPrefix(event.Operation.String(), "KV_OPERATION_")
			events = append(events, object{"operation": operation, "version": event.Version})
		}
		return object{"events": events}, err
	case "read":
		return generic(d.client.Read(ctx, r.Path, nil))
	case "write":
		return generic(d.client.Write(ctx, r.Path, r.Data))
	case "list":
		list, err := d.client.List(ctx, r.Path)
		if err != nil {
			return nil, err
		}
		return object{"keys": list.Keys, "key_info": list.KeyInfo}, nil
	case "token_create", "token_lookup", "token_renew":
		return d.tokenCall(ctx, r)
	case "token_revoke", "token_revoke_accessor", "token_revoke_self":
		return d.revokeToken(ctx, r)
	case "lease_grant", "lease_lookup", "lease_renew", "lease_revoke", "lease_list", "lease_payload":
		return d.leaseCall(ctx, r)
	case "lease_maintain", "lease_lost", "lease_work", "lease_maintain_many", "lease_lost_ids":
		return d.maintainLeases(ctx, r)
	case "lease_watch", "lease_next", "lease_watch_many":
		return d.watchLeases(r)
	case "seal_status", "init", "unseal", "seal":
		return d.sealCall(ctx, r)
	default:
		log.Fatalf("unknown operation %q", r.Op)
	}
	return object{}, err
}

func authMethod(r request) tenure.AuthMethod {
	method := tenure.AppRole(r.RoleID, r.SecretID).WithMount(r.Mount)
	if r.SecretIDFile != "" {
		method = tenure.AppRoleFile(r.RoleID, r.SecretIDFile).WithMount(r.Mount)
	}
	if r.LoginDelay == 0 {
		return method
	}
	var delay time.Duration
	return tenure.AuthFunc(func(ctx context.Context, client *tenure.Client) (*tenure.TokenInfo, error) {
		time.Sleep(delay)
		delay = seconds(r.LoginDelay)
		return method.Login(ctx, client)
	})
}

func generic(r *tenure.Response, err error) (object, error) {
	if err != nil {
		return nil, err
	}
	result := object{
		"data": r.Data, "warnings": r.Warnings, "deleted": r.Deleted, "accessor": r.Accessor,
		"partial_status": r.PartialStatus, "lease": object{"id": r.Lease.ID, "ttl": r.Lease.TTL.Seconds()},
	}
	if r.Auth != nil {
		result["token"] = r.Auth.Token.Expose()
	}
	if r.Raw != nil {
		result["raw"] = object{"content_type": r.Raw.ContentType, "status": r.Raw.Status, "body": r.Raw.Body}
	}
	return result, nil
}

func seconds(value float64) time.Duration { return time.Duration(value * float64(time.Second)) }
