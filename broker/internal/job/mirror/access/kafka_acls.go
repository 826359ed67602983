package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// A KafkaCopier keeps the local ACLs in step with those of a Kafka source. It removes only
// rules that it has added, which it notes in meta.ACLsTable beforehand.
type KafkaCopier Copier

// read returns the source's rules.
func (c KafkaCopier) read(co *task.Coro) (rules []protocol.ACL, err error) {
	err = c.Upstream.AskKafka(co, func(conn *kafkasource.Conn) (err error) {
		rules, err = conn.ACLs()
		return err
	})
	return rules, host.About("ACLs", err)
}

// Sync applies the source's rules, at a refresh or in a dry run.
func (c KafkaCopier) Sync(co *task.Coro) error {
	if !c.ACLs || !c.Refresh && !c.DryRun {
		return nil
	}
	rules, err := c.read(co)
	if err != nil {
		return err
	}
	topics, err := c.Selected(co)
	if err != nil {
		return err
	}
	wanted, _ := translateACLs(rules, newACLScope(c.Instance, topics))
	// If a denial would not bind, a running mirror still makes the changes, which withdraw what it restricts.
	unbound := checkDenials(c.Logins, rules)
	return host.About("ACLs", cmp.Or(c.apply(co, wanted), unbound))
}

func (c KafkaCopier) apply(co *task.Coro, wanted []wire.ACL) error {
	add, remove := aclChanges(c.Image(), c.Name, wanted)
	if c.DryRun || c.Stopped || len(add)+len(remove) == 0 {
		return nil
	}
	alter := func(co *task.Coro) error {
		return co.Wait(func(done func(error)) { c.AlterACLs(nil, add, remove, done) })
	}
	return co.Steps(c.note(add, false), c.Confirm, alter, c.note(remove, true))
}

func (c KafkaCopier) note(rules []wire.ACL, removed bool) func(*task.Coro) error {
	var ops []coord.Op
	for _, a := range rules {
		ops = append(ops, coord.Op{Table: meta.ACLsTable, Key: c.Name + "/" + acl.Key(a), Delete: removed})
	}
	return func(co *task.Coro) error { return c.PutAll(co, c.Submit, ops) }
}

// addedACLs returns the rules that a mirror has noted.
func addedACLs(image *coord.Image, mirror string) (all []wire.ACL) {
	for item := range image.Items(meta.ACLsTable, mirror+"/") {
		all = append(all, acl.FromKey(item.Key[len(mirror)+1:]))
	}
	return all
}

// aclChanges leaves the rules that name a promoted topic to the local operators.
func aclChanges(image *coord.Image, mirror string, wanted []wire.ACL) (add, remove []wire.ACL) {
	promoted := func(a wire.ACL) bool {
		l, ok := meta.LinkOf(image, mirror, a.Name)
		return a.Type == wire.ResourceTopic && !a.Prefixed && ok && l.Promoted()
	}
	keep := map[wire.ACL]bool{}
	for _, a := range wanted {
		if _, exists := image.Get(acl.Table, acl.Key(a)); !exists && !keep[a] && !promoted(a) {
			add = append(add, a)
		}
		keep[a] = true
	}
	for _, a := range addedACLs(image, mirror) {
		if !keep[a] && !promoted(a) {
			remove = append(remove, a)
		}
	}
	return add, remove
}

// clusterOps are the rights on the cluster that applications need. Others would hand over
// the administration of this one.
var clusterOps = []wire.Op{wire.OpCreate, wire.OpDescribe, wire.OpDescribeConfigs, wire.OpIdempotentWrite}

// translateACLs returns all denials, and the allowances as far as they are in scope. Together
// they allow nothing that the source's rules do not.
func translateACLs(rules []protocol.ACL, scope aclScope) (all []wire.ACL, notes []mirrorcheck.Note) {
	lostDenials := slices.DeleteFunc(slices.Clone(rules), func(k protocol.ACL) bool {
		_, err := scope.fromKafka(k)
		return err == nil && checkPrincipal(scope.logins, k) == nil || k.Permission == protocol.PermissionAllow
	})
	for _, k := range rules {
		a, err := scope.fromKafka(k)
		if a.Op == wire.OpAlter {
			a.Op = wire.OpAlterOnly
		}
		narrowed := scope.narrow(a)
		switch {
		case err != nil, a.Deny:
		case len(narrowed) == 0:
			continue
		case a.Type == wire.ResourceCluster && !slices.Contains(clusterOps, a.Op):
			err = errors.New("it would let the user administer this cluster")
		case strings.Contains(k.Host, "/"):
			err = errors.New("the source may not read its host as a network")
		case slices.ContainsFunc(lostDenials, func(denial protocol.ACL) bool { return mayRestrict(denial, k) }):
			err = errors.New("a denial that cannot be copied may restrict it")
		}
		note := func(text string) {
			notes = append(notes, mirrorcheck.Note{Subject: fmt.Sprintf("ACL %.600v", a), Text: text})
		}
		switch {
		case err != nil:
			note("not copied: " + err.Error())
			continue
		case narrowed[0] != a:
			note("narrowed to what the mirror copies")
		case a.Deny && scope.coversOwn(a):
			note("it also applies to this cluster's own topics")
		}
		if err := checkPrincipal(scope.logins, k); err != nil && !a.Deny {
			note("it allows nothing here: " + err.Error())
		}
		all = append(all, narrowed...)
	}
	return all, notes
}

// fromKafka refuses roles: Kafka does not say who has them, and here they may be others.
func (s aclScope) fromKafka(k protocol.ACL) (wire.ACL, error) {
	a, err := acl.FromKafka(k)
	if err == nil && wire.IsRole(a.Principal) {
		err = errors.New("the members of a role in Kafka are unknown")
	}
	return a, err
}

// mayRestrict errs on the side of true. A principal of another type than User may be anyone.
func mayRestrict(denial, allowance protocol.ACL) bool {
	const anyone = protocol.UserPrefix + wire.Wildcard
	covers := func(a, b protocol.ACL) bool {
		return a.Name == b.Name || a.Name == wire.Wildcard || a.PatternType != protocol.PatternLiteral && strings.HasPrefix(b.Name, a.Name)
	}
	return denial.ResourceType == allowance.ResourceType && (covers(denial, allowance) || covers(allowance, denial)) &&
		(denial.Principal == allowance.Principal || denial.Principal == anyone || allowance.Principal == anyone || !strings.HasPrefix(denial.Principal, protocol.UserPrefix))
}

// Plan adds the rules for some topics to the report of a dry run. An error would block the mirror.
func (c KafkaCopier) Plan(co *task.Coro, topics []wire.TopicMeta, report *mirrorcheck.Plan) error {
	source, err := c.read(co)
	if err != nil {
		return err
	}
	rules, remarks := translateACLs(source, newACLScope(c.Instance, topics))
	for _, a := range rules {
		report.ACLs = append(report.ACLs, a.String())
	}
	if len(rules) > 0 && !c.Logins.Required {
		notes{report}.note("ACLs", "none applies until this cluster's brokers have the setting auth")
	}
	report.Notes = append(report.Notes, remarks...)
	return checkDenials(c.Logins, source)
}
