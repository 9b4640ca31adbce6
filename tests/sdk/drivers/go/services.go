package main

// The operations on tokens, leases and the seal.

import (
	"context"
	"strings"
	"time"

	"tenure.example/sdk/go/tenure"
	"tenure.example/sdk/go/tenurev1"
)

func (d *driver) tokenCall(ctx context.Context, r request) (_ object, err error) {
	var info *tenure.TokenInfo
	switch token := tenure.NewSecret(r.Token); r.Op {
	case "token_create":
		info, err = d.client.CreateToken(ctx, tenure.TokenRequest{Policies: r.Policies, TTL: seconds(r.TTL)})
	case "token_lookup":
		info, err = d.client.LookupToken(ctx, token)
	case "token_renew":
		info, err = d.client.RenewToken(ctx, token, seconds(r.Increment))
	}

	if err != nil {
		return nil, err
	}

	result := object{
		"token": info.Token.Expose(), "accessor": info.Accessor, "policies": info.Policies, "ttl": info.TTL.Seconds(),
		"ancestor_expire_time": nil,
	}
	if !info.AncestorExpireTime.IsZero() {
		result["ancestor_expire_time"] = info.AncestorExpireTime.Unix()
	}
	return result, nil
}

func (d *driver) revokeToken(ctx context.Context, r request) (_ object, err error) {
	var warnings []string
	switch r.Op {
	case "token_revoke":
		warnings, err = d.client.RevokeToken(ctx, tenure.NewSecret(r.Token))
	case "token_revoke_accessor":
		warnings, err = d.client.RevokeAccessor(ctx, r.Accessor)
	case "token_revoke_self":
		return object{}, d.client.RevokeSelf(ctx)
	}
	return object{"warnings": append([]string{}, warnings...)}, err
}

func (d *driver) leaseCall(ctx context.Context, r request) (object, error) {
	switch r.Op {
	case "lease_grant":
		lease, err := d.client.GrantLease(ctx, tenure.LeaseRequest{Path: r.Path, TTL: seconds(r.TTL)})
		return object{"id": lease.ID, "ttl": lease.TTL.Seconds()}, err
	case "lease_lookup":
		lease, err := d.client.LookupLease(ctx, r.ID)
		return object{"id": lease.ID, "ttl": lease.TTL.Seconds()}, err
	case "lease_renew":
		lease, err := d.client.RenewLease(ctx, r.ID, seconds(r.Increment))
		return object{"ttl": lease.TTL.Seconds()}, err
	case "lease_payload":
		payload, err := d.client.LeasePayload(ctx, r.ID)
		return object{"payload": payload.Expose()}, err
	case "lease_list":
		list, err := d.client.ListLeases(ctx, r.Prefix)
		ids := []string{}
		for _, lease := range list.Leases {
			ids = append(ids, lease.ID)
		}
		return object{"ids": ids}, err
	}
	return object{}, d.client.RevokeLease(ctx, r.ID)
}

func (d *driver) maintainLeases(ctx context.Context, r request) (_ object, err error) {
	switch r.Op {
	case "lease_maintain":
		if d.lease != nil {
			_ = d.lease.Close()
		}
		d.lease, err = d.client.MaintainLease(ctx, r.ID)
	case "lease_lost":
		return object{"lost": d.lease.Err() != nil}, nil
	case "lease_work":
		select {
		case <-d.lease.Context().Done():
			return object{"cancelled": true}, nil
		case <-time.After(seconds(r.Seconds)):
			return object{"cancelled": false}, nil
		}
	case "lease_maintain_many":
		for _, lease := range r.Leases {
			held, err := d.client.WithToken(tenure.NewSecret(lease.Token)).MaintainLease(ctx, lease.ID)
			if err != nil {
				return nil, err
			}
			d.leases = append(d.leases, held)
		}
	case "lease_lost_ids":
		ids := []string{}
		for _, held := range d.leases {
			if held.Err() != nil {
				ids = append(ids, held.ID())
			}
		}
		return object{"ids": ids}, nil
	}
	return object{}, err
}

func (d *driver) watchLeases(r request) (object, error) {
	switch r.Op {
	case "lease_watch_many":
		for i := uint32(0); i < r.Count; i++ {
			go keepOpen(d.client.WatchLeases(context.Background(), &tenurev1.WatchRequest{Prefix: r.Prefix}))
		}
	case "lease_watch":
		if d.leaseWatch != nil {
			_ = d.leaseWatch.Close()
		}
		d.leaseWatch = d.client.WatchLeases(context.Background(), &tenurev1.WatchRequest{Prefix: r.Prefix})
	case "lease_next":
		batch, err := d.leaseWatch.Next()
		events := []object{}
		for _, event := range batch.GetEvents() {
			kind := strings.TrimPrefix(event.Kind.String(), "LEASE_EVENT_KIND_")
			events = append(events, object{"id": event.GetLeaseId(), "kind": kind})
		}
		return object{"events": events}, err
	}
	return object{}, nil
}

// keepOpen discards a watch's events, until it fails permanently or its client is closed.
func keepOpen(watch *tenure.LeaseWatch) {
	for {
		if _, err := watch.Next(); err != nil && !tenure.IsTransient(err) {
			return
		}
	}
}

func (d *driver) sealCall(ctx context.Context, r request) (object, error) {
	switch r.Op {
	case "seal_status":
		status, err := d.client.SealStatus(ctx)
		return object{"initialized": status.GetInitialized(), "sealed": status.GetSealed()}, err
	case "init":
		keys, err := d.client.Init(ctx, r.Shares, r.Threshold)
		shares := []string{}
		for _, share := range keys.Shares {
			shares = append(shares, share.Expose())
		}
		return object{"shares": shares, "root_token": keys.RootToken.Expose()}, err
	case "unseal":
		status, err := d.client.Unseal(ctx, tenure.NewSecret(r.Share))
		return object{"sealed": status.GetSealed()}, err
	}
	return object{}, d.client.Seal(ctx)
}
