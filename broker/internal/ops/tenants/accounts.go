package tenants

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// An account is a tenant with a quota.
type account struct {
	name string

	mu      sync.Mutex
	gate    gate
	refused int64 // batches
}

// admit charges bytes, or returns the producer's error. The tenant comes first in that, since the
// Kafka listener shortens messages. a may be nil.
func (a *account) admit(bytes int64, reserve, retries bool) error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var format string
	switch a.gate.check(reserve, retries) {
	case admitted:
		a.gate.charged += bytes
		return nil
	case unmeasured:
		format = "tenant %s has a quota of %s stored; writes wait until the brokers have measured its topics"
	case slowed:
		format = "tenant %s nears its quota of %s stored; writes are slowed"
	case full:
		format = "tenant %s has reached its quota of %s stored; writes wait for retention, a trim or a purge"
	}
	a.refused++
	return &wire.Error{Code: wire.CodeBusy, Message: fmt.Sprintf(format, a.name, wire.FormatSize(a.gate.limit)), RetryAfter: minRound}
}

// A status is a copy of an account.
type status struct {
	gate
	name    string
	refused int64
}

func (a *account) status() status {
	a.mu.Lock()
	defer a.mu.Unlock()
	return status{a.gate, a.name, a.refused}
}

// A directory is one version of the quotas and the users. It is immutable.
type directory struct {
	version  int64
	accounts map[string]*account
	users    map[string]membership // empty without accounts
}

type membership struct {
	version int64
	tenant  string
}

// next returns the directory of image. It keeps the accounts that remain, and sets their limits.
func (d *directory) next(image *coord.Image) *directory {
	version := max(image.TableVersion(admission.QuotaTable), image.TableVersion(auth.UserTable))
	if version == d.version || image.Level() < feature.StorageQuotas {
		return d
	}
	next := &directory{version, map[string]*account{}, map[string]membership{}}
	for item := range image.Items(admission.QuotaTable, admission.QuotaKey(wire.QuotaTenant, "")) {
		if q := admission.DecodeQuota(item); q.StoredBytes > 0 {
			a := cmp.Or(d.accounts[q.Name], &account{name: q.Name})
			a.mu.Lock()
			a.gate.limit = q.StoredBytes
			a.mu.Unlock()
			next.accounts[q.Name] = a
		}
	}
	if len(next.accounts) == 0 {
		return next
	}
	for item := range image.Items(auth.UserTable, "") {
		m := d.users[item.Key]
		if m.version != item.Version {
			m = membership{item.Version, auth.Lookup(image, item.Key).Tenant}
		}
		next.users[item.Key] = m
	}
	return next
}

// account returns the one that a topic counts for, or nil. t may be nil.
func (d *directory) account(t *coord.Topic) *account {
	if len(d.accounts) == 0 || t == nil || t.Config.Owner == "" || t.Internal() {
		return nil
	}
	return d.accounts[cmp.Or(d.users[t.Config.Owner].tenant, admission.DefaultTenant)]
}
