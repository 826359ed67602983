package storekeys

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A usage counts the objects of each key; those of key 0 are plain.
type usage struct {
	tiered, backups map[objstore.KeyID]int64
	hidden          map[objstore.KeyID]int64 // those of both that are behind delete markers
}

// count lists a store, which may be nil, and adds to hidden. Hidden objects count, since they
// are how a locked bucket keeps a backup that someone has deleted. With ErrVersionsDenied, the counts
// are those of the current objects.
func count(ctx context.Context, store objstore.Store, hidden map[objstore.KeyID]int64) (map[objstore.KeyID]int64, error) {
	counts := map[objstore.KeyID]int64{}
	if store == nil {
		return counts, nil
	}
	var denied error
	for o, err := range store.ListKept(ctx, "", "") {
		if errors.Is(err, objstore.ErrVersionsDenied) {
			denied = err
			continue
		}
		if err != nil {
			return nil, err
		}
		if plain, id := objstore.SplitName(o.Key); !isMarker(plain) {
			counts[id]++
			if o.Hidden {
				hidden[id]++
			}
		}
	}
	return counts, denied
}

// isMarker reports whether only an object's name counts: a fence, the mark of a kept
// backup, or a head of the audit trail. Nothing reads those, so they need no key.
func isMarker(name string) bool {
	return strings.HasSuffix(name, ".fence") || strings.HasSuffix(name, "/kept") || strings.HasPrefix(name, audit.HeadsPrefix)
}

// scan lists the tier's store and the backups at a URL, which may be empty. It blocks.
func (s *Service) scan(backupURL string) (u usage, tierErr error) {
	u.hidden = map[objstore.KeyID]int64{}
	if u.tiered, tierErr = count(s.ctx, s.Tier, u.hidden); tierErr != nil {
		tierErr = fmt.Errorf("list tier-url: %w", tierErr)
	}
	if backupURL == "" {
		return u, tierErr
	}
	store, err := s.Backups.OpenStore(backupURL)
	if err == nil {
		u.backups, err = count(s.ctx, store, u.hidden)
	}
	if err != nil && !failed(tierErr) {
		return u, fmt.Errorf("list the backups: %w", err)
	}
	return u, tierErr
}

// failed reports whether a listing lacks more than the hidden objects.
func failed(err error) bool { return err != nil && !errors.Is(err, objstore.ErrVersionsDenied) }

// List responds with the brokers' keys, and with what needs each. Package ops has authorized it.
func (s *Service) List(who *admission.Caller, req manageapi.KeysRequest, done func(manageapi.Keys, error)) {
	fail := func(err error) { done(manageapi.Keys{}, err) }
	url := req.BackupURL
	if url == "" {
		url = s.Backups.ScheduleURL()
	} else if err := s.Backups.CheckURL(who, url); err != nil {
		fail(err)
		return
	}
	list := func() {
		u, err := s.scan(url)
		if failed(err) { // the store's client has already retried
			fail(wire.Errorf(wire.CodeInvalidRequest, "%v", err))
			return
		}
		rows := s.rows(u)
		for i := range rows {
			rows[i].HiddenUnknown = err != nil
		}
		done(manageapi.Keys{BackupURL: url, Keys: rows}, nil)
	}
	s.Node.Barrier(func(err error) {
		if err != nil {
			fail(err)
		} else if !s.listings.Submit(list, func() { fail(task.ErrPanic) }) {
			fail(wire.Errorf(wire.CodeBusy, "other listings of keys are in progress"))
		}
	})
}

func (s *Service) rows(u usage) (rows []manageapi.Key) {
	image := s.Node.Image()
	secrets := meta.SecretsByKey(image)
	ids := registered(image)
	for _, counts := range []map[objstore.KeyID]int64{u.tiered, u.backups, secrets} {
		ids = slices.AppendSeq(ids, maps.Keys(counts))
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		row := manageapi.Key{ID: id.String(), TieredObjects: u.tiered[id], BackupObjects: u.backups[id], Mirrors: secrets[id], HiddenObjects: u.hidden[id]}
		if id != 0 {
			h := holdersOf(image, id)
			row.Encrypting, row.Lacking = h.encrypting, h.lacking
		}
		rows = append(rows, row)
	}
	return rows
}
