package tenants

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/text/units"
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
	return &wire.Error{Code: wire.CodeBusy, Message: fmt.Sprintf(format, a.name, units.FormatSize(a.gate.limit)), RetryAfter: minRound}
}

// A status is a copy of an account.
type status struct {
	gate
	name    string
	refused int64
}

func (a *account) nearlyFull() bool { return a.status().share() >= 0.95 }

func (a *account) status() status {
	a.mu.Lock()
	defer a.mu.Unlock()
	return status{a.gate, a.name, a.refused}
}

// A directory holds the quotas and the users of one image. It is immutable.
type directory struct {
	image    *coord.Image
	accounts map[string]*account
	users    cow.Map[string, membership] // of those that have a tenant; empty without accounts
}

type membership struct{ user, tenant string }

// next returns the directory of image. It keeps the accounts that remain, and sets their limits.
func (d *directory) next(image *coord.Image) *directory {
	next := &directory{image: image, accounts: d.accountsIn(image)}
	if len(next.accounts) == 0 {
		return next
	}
	var since *coord.Image
	if len(d.accounts) > 0 && !rolesChanged(d.image, image) {
		since, next.users = d.image, cow.Fork(d.users)
	}
	for _, table := range []string{auth.UserTable, auth.MemberTable} {
		for user := range image.ChangedKeys(since, table) {
			var m membership
			if tenant := auth.OwnerTenant(image, user); tenant != "" {
				m = membership{user, tenant}
			}
			cow.Set(&next.users, user, m)
		}
	}
	return next
}

// rolesChanged reports whether a role, and so any user, may have another tenant than in old.
func rolesChanged(old, image *coord.Image) bool {
	for name := range image.ChangedKeys(old, auth.UserTable) {
		if wire.IsRole(name) {
			return true
		}
	}
	return false
}

func (d *directory) accountsIn(image *coord.Image) map[string]*account {
	prefix, changed := admission.QuotaKey(wire.QuotaTenant, ""), false
	for key := range image.ChangedKeys(d.image, admission.QuotaTable) {
		changed = changed || strings.HasPrefix(key, prefix)
	}
	if !changed {
		return d.accounts
	}
	accounts := map[string]*account{}
	for item := range image.Items(admission.QuotaTable, prefix) {
		if q := admission.DecodeQuota(item); q.StoredBytes > 0 {
			a := cmp.Or(d.accounts[q.Name], &account{name: q.Name})
			a.mu.Lock()
			a.gate.limit = q.StoredBytes
			a.mu.Unlock()
			accounts[q.Name] = a
		}
	}
	return accounts
}

// reassigns reports whether a topic of image may count for another account than in old, which may be nil.
func (d *directory) reassigns(old *directory, image *coord.Image) bool {
	if old == nil || !maps.Equal(old.accounts, d.accounts) {
		return true
	}
	for before, after := range cow.Diff(d.users, old.users) {
		if image.OwnedPartitions(cmp.Or(after, before).user) > 0 {
			return true
		}
	}
	return false
}

// account returns the one that a topic counts for, or nil. t may be nil.
func (d *directory) account(t *coord.Topic) *account {
	if len(d.accounts) == 0 || t == nil || t.Config.Owner == "" || t.Internal() {
		return nil
	}
	return d.accounts[cmp.Or(cow.Get(d.users, t.Config.Owner).tenant, admission.DefaultTenant)]
}
