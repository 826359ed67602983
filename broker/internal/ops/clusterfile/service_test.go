package clusterfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

type rig struct {
	*nodetest.Host
	t     *testing.T
	s     *Service
	who   *admission.Caller
	prune bool
	only  []string
}

func newRig(t *testing.T) *rig { return newRigAt(t, coord.MaxLevel) }

func newRigAt(t *testing.T, level coord.Level) *rig {
	h := nodetest.NewAtLevel(t, level)
	guard := &security.Service{
		Rules: Rules,
		Trail: audit.New(audit.Config{Work: h.Work, Image: h.Node.Image, Submit: h.Coord.Submit, Now: h.Now, NewID: h.NewID}),
		Image: h.Node.Image, Barrier: h.Node.Barrier,
		Publish: func(cmd coord.Command, done func(error)) {
			h.Node.Submit(cmd, func(_ coord.Result, err error) { done(err) })
		},
	}
	topics := &admin.Topics{Node: h.Node, Admission: h.NewPlane(admission.Config{}).Admission, Security: guard}
	return &rig{Host: h, t: t, s: New(topics, h.Work, h.NewID), who: new(admission.Caller)}
}

func ask[T any](r *rig, method func(*admission.Caller, manageapi.FileRequest, func(T, error)), text string, approved []byte) (result T, err error) {
	r.s.topics.Security.Update(r.Node.Image())
	req := manageapi.FileRequest{Name: "f", Text: []byte(strings.ReplaceAll(text, "|", "\n")), Prune: r.prune, Only: r.only, Approved: approved}
	err = r.Wait(func(done func(error)) { method(r.who, req, func(v T, err error) { result = v; done(err) }) })
	return result, err
}

// apply applies a file whose lines are separated by |, and returns its changes. A second
// apply must find none.
func (r *rig) apply(text string) string {
	r.t.Helper()
	plan, err := ask(r, r.s.Plan, text, nil)
	for rest := plan; err == nil && rest.Remaining > 0; {
		rest, err = ask(r, r.s.Apply, text, rest.Approved)
	}
	r.Must(err)
	if again, err := ask(r, r.s.Plan, text, nil); err != nil || again.Remaining > 0 {
		r.t.Fatalf("a second apply: %v, %v", again.Changes, err)
	}
	var lines []string
	for _, c := range plan.Changes {
		lines = append(lines, strings.TrimSpace(fmt.Sprint(c.Action, " ", c.Kind, " ", c.Name)))
	}
	return strings.Join(lines, "|")
}

func (r *rig) export() string {
	r.t.Helper()
	text, err := ask(r, r.s.Export, "", nil)
	r.Must(err)
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })[1:], "|")
}

func (r *rig) equal(got, want string) {
	r.t.Helper()
	if got != want {
		r.t.Fatalf("got\n%s\nwant\n%s", got, want)
	}
}

func (r *rig) refuses(text, want string) {
	r.t.Helper()
	if _, err := ask(r, r.s.Apply, text, nil); err == nil || !strings.Contains(err.Error(), want) || wire.CodeOf(err).Retriable() {
		r.t.Errorf("%s: %v, want %q", text, err, want)
	}
}

// The delay topic a precedes its target.
const everything = `[defaults]|flush = sync|` +
	`[topic a]|partitions = 2|replicas = 1|delay.target = b|` +
	`[topic b]|partitions = 2|replicas = 1|kafka.preallocate = true|owner = "user:O'Neil #1"|retention.age = 30d|` +
	`[group " a ]#\"é\u00a0"]|share.backoff.ms = "10, 20"|share.order = key|[group pay]|consumer.session.timeout.ms = 9000|` +
	`[user "O'Neil #1"]|tenant = shop|superuser = true|roles = "on call,ops"|[user plain]|` +
	`[acl *]|allow = describe cluster from 10.0.0.0/8|[acl plain]|allow = write topic *|deny = read group "é \"x\" ]*"|` +
	`[quota tenant shop]|bytes = 50MiB|connections = 7|` +
	`[client-quota client "\x1b\xff"]|fetch-bytes = 1KiB|[client-quota user * client x]|produce-bytes = 1KiB|request_percentage = 12.5`

func TestExportIsWhatWasApplied(t *testing.T) {
	r := newRig(t)
	r.prune = true
	r.apply(everything)
	r.equal(r.export(), everything)
	r.apply("[user plain]")
	r.equal(r.export(), "[user plain]")
}

func TestExportHasOnlyChosenReplicas(t *testing.T) {
	const file = "[topic chosen]|partitions = 1|replicas = 1|[topic grows]|partitions = 1"
	r := newRig(t)
	r.apply(file)
	r.equal(r.export(), file)

	r = newRigAt(t, feature.MinLevel) // where no topic grows
	r.apply(file)
	r.equal(r.export(), file+"|replicas = 1")
}

func TestFileChoosesTheReplicasThatATopicHas(t *testing.T) {
	const file = "[topic a]|partitions = 1|replicas = 1"
	r := newRig(t)
	r.apply("[topic a]")
	r.equal(r.apply(file), "alter topic a")
	r.equal(r.export(), file)
}

func TestDefaultOfAHigherLevelIsNoChange(t *testing.T) {
	r := newRigAt(t, feature.MinLevel)
	r.apply("[topic a]|" + coord.KeyRepartition + " = refuse")
	r.refuses("[topic a]|"+coord.KeyRepartition+" = allow", "feature level 7")
}

func TestOnlyPruneRemoves(t *testing.T) {
	r := newRig(t)
	r.apply(everything)
	const bare = `[defaults]|[topic b]|[user "O'Neil #1"]|[acl plain]|[quota tenant shop]`
	r.equal(r.apply(bare), "")
	r.equal(r.apply("[topic b]|retention.ms = 2592000000|[quota tenant shop]|bytes = 52428800"), "")
	r.equal(r.apply(`[ACL 'plain'] ; a comment|Allow="write topic *"`), "")
	r.Create("a.invalid")
	r.Create(wire.DeadLetterTopic("g"))
	r.prune, r.only = true, []string{"topics"}
	r.equal(r.apply(bare), "delete defaults|delete topic b|delete topic b|delete topic a")
}

func TestFilesLeaveHoldsAlone(t *testing.T) {
	r := newRig(t)
	r.Create("t", "hold=on")
	r.prune = true
	r.equal(r.export(), "[topic t]|partitions = 1|flush = sync")
	r.equal(r.apply("[topic t]|flush = sync"), "")
	r.refuses("[topic t]|hold = off", "only by `teralog topic hold`")
	r.refuses("[user plain]", "on hold")
}

func TestRetentionNeverPassesThroughAShorterValue(t *testing.T) {
	r := newRig(t)
	r.prune = true
	r.apply("[topic a]")
	r.equal(r.apply("[defaults]|retention.age = 1h|[topic a]|retention.age = 7d"), "alter topic a|alter defaults")
	r.equal(r.apply("[topic a]|[defaults]|retention.age = 7d"), "alter defaults|delete topic a")
}

func TestErrorsNameTheLineAndChangeNothing(t *testing.T) {
	r := newRig(t)
	r.apply("[topic old]|partitions = 2|protected = true|[topic to]|[topic from]|delay.target = to")
	before := r.export()
	f := func(text, want string) { t.Helper(); r.refuses("[topic new]|"+text, want) }
	f("flush = sync|retention.agge = 1d", `f:3: unknown setting "retention.agge"; did you mean`)
	f("flush = sync|retention.ms = soon", "f:3: retention.age")
	f("retention = 1d|retention.ms = 5", `f:3: "retention.ms" is already set in line 2`)
	f("partitions = 1,000", "f:2: partitions takes")
	f("flush = sync|replicas = 3", "f:3: replication factor 3")
	f("tier = on", "tier")
	f("mirror.role = sealed", "f:2: mirror.role is set only")
	f("delay.target = missing", "f:2: delay.target=missing")
	f("flush: sync", "f:2: expected key = value")
	f("flush =", `f:2: "flush" has no value`)
	f(`flush = "sync`, "f:2: a quote")
	f("[topic new]", "f:2: [topic new] is already in line 1")
	f("[topic a/b]", `f:2: "a/b" cannot name`)
	f("[topic @groups]", "f:2: ")
	f("[topic a b]", "f:2: expected [topic NAME]")
	f("[topic a] partitions = 2", "f:2: expected a header")
	f("[topics a]", "f:2: unknown section")
	f("[topic old]|partitions = 1", "f:3: topic old has 2")
	f("[user u]|password = secret", `f:3: unknown key "password"`)
	f("[user u]|tenant = a/b", "f:3: ")
	f("[user u]|tenant = a|roles = ok, a*", "f:4: ")
	f("[user admin]", "f:2: the built-in")
	f("[acl u]|allow = reed topic a", "f:3: unknown operation")
	f("[acl u]|allow = read topic a b", "f:3: expected a rule")
	f("[acl u]|allow = read topic", "f:3: ")
	f("[acl u]|allow = read group caf\xe9", "f:3: byte 0xE9")
	f("[quota team a]|bytes = 1MiB", "f:2: unknown quota scope")
	f("[quota topic a]|bytes = 1MiB|connections = 2", "f:4: connection quotas")
	f("[quota user a]|requests = -1", "f:3: requests takes")
	f("[client-quota host a]", "f:2: expected [client-quota")
	f("[topic b]|owner = u|[topic c]|owner = u|[quota user u]|partitions = 1", "f:4: user u would have 2 partitions")
	f("flush = x|[user @]", "\nf:3: ")
	r.refuses("", "the file is empty")
	r.refuses("topics:|  - name: a", "f:1: expected a section")
	r.prune = true
	r.refuses("# empty", "would delete everything")
	f("", "topic old is protected")
	f("[topic old]|[topic from]|delay.target = to", "it is the delay.target of from")
	r.equal(r.export(), before)
}

func TestApplyMakesOnlyTheChangesShown(t *testing.T) {
	r := newRig(t)
	r.prune = true
	old := r.Create("b")
	plan, err := ask(r, r.s.Plan, "[topic a]", nil)
	r.Must(err)
	r.Must(r.Submit(coord.DeleteTopic{ID: old.ID().Topic}))
	r.Create("b")
	_, err = ask(r, r.s.Apply, "[topic a]", plan.Approved)
	r.Want(wire.CodeConflict, err)
}

func TestRightsAreCheckedFirst(t *testing.T) {
	r := newRig(t)
	r.apply("[topic secret]|[user team]|[acl team]|allow = all topic team.*|allow = describe-configs topic other|allow = describe cluster")
	r.who = &admission.Caller{Principal: "team", Guard: r.s.topics.Security}
	for _, text := range []string{"[topic other]", "[topic secret]", "[user u]", "[acl team]|allow = all cluster", "[quota user team]|bytes = 1GiB",
		"[client-quota client a]|fetch-bytes = 1", "[defaults]|flush = sync", "priority = high"} {
		r.refuses("[topic team.a]|"+text, "DENIED")
	}
	_, err := ask(r, r.s.Export, "", nil)
	r.Want(wire.CodeDenied, err)
	r.prune, r.only = true, []string{"topics"}
	r.equal(r.apply("[topic team.a]"), "create topic team.a")
	r.who.Superuser, r.only = true, nil
	r.refuses("[topic team.a]", "the user that applies it")
}

func TestTeamManagesItsOwnTopics(t *testing.T) {
	r := newRig(t)
	r.apply("[defaults]|flush = sync|[topic secret]|[topic shared]|[topic team.old]|[user team]|" +
		"[acl team]|allow = all topic team.*|allow = read topic shared")
	r.who = &admission.Caller{Principal: "team", Guard: r.s.topics.Security}
	r.equal(r.export(), "# Apply with: teralog cluster apply FILE|[topic team.old]|partitions = 1")
	// These are equal to the cluster's, which a team must not be able to find out.
	for _, text := range []string{"[defaults]|flush = sync", "[user team]", "[acl team]|allow = read topic shared", "[topic secret]"} {
		r.refuses("[topic team.a]|"+text, "DENIED")
	}
	r.only = []string{"acls"}
	r.refuses("[topic team.a]", "DENIED")

	r.only = nil
	plan, err := ask(r, r.s.Plan, "[topic team.a]", nil)
	if r.Must(err); plan.Unlisted != 1 {
		t.Errorf("got %d unlisted entries, want only team.old", plan.Unlisted)
	}
	r.prune = true
	r.equal(r.apply("[topic team.a]|retention.age = 1d"), "create topic team.a|delete topic team.old")
}

func TestGroups(t *testing.T) {
	r := newRig(t)
	// Each of the two timings is valid only with the other.
	const timings = "share.heartbeat.interval.ms = 500|share.session.timeout.ms = 2000"
	r.equal(r.apply("[group a]|"+timings+"|[group b]|share.order = key|[group empty]"), "alter group a|alter group a|alter group b")
	r.equal(r.apply("[group a]|Share.Order = 'key'"), "alter group a")
	before := r.export()
	r.refuses("[group c]|share.order = key|share.ordr = key", `f:3: unknown group setting "share.ordr"`)
	r.refuses("[group c]|share.order = key|share.order = none", "f:3: \"share.order\" is already set in line 2")
	r.refuses("[group c]|share.order = key|share.backoff.ms = 30,000", "f:3: share.backoff.ms")
	r.refuses("[group c]|share.order = key|share.session.timeout.ms = 600", "f:3: share.heartbeat.interval.ms (5s) must be less")
	r.refuses(`[group "\n"]`, "f:1: \"\\n\" is not a group name")
	r.refuses("[group a b]", "needs quotes")
	r.equal(r.export(), before)

	r.prune, r.only = true, []string{"topics"}
	r.equal(r.apply("[topic t]|[group a]"), "create topic t")
	r.only = []string{"groups"}
	r.equal(r.apply("[group a]|"+timings), "delete group a|delete group b")
	r.equal(r.export(), "[group a]|"+timings)
}

func TestTeamManagesItsOwnGroups(t *testing.T) {
	r := newRig(t)
	r.apply("[group secret]|share.order = key|[group seen]|share.order = key|[group team.old]|share.order = key|[user team]|" +
		"[acl team]|allow = all group team.*|allow = describe-configs group seen")
	r.who = &admission.Caller{Principal: "team", Guard: r.s.topics.Security}
	r.equal(r.export(), "# Apply with: teralog cluster apply FILE|[group seen]|share.order = key|[group team.old]|share.order = key")
	r.refuses("[group secret]|share.order = key", "DENIED")
	r.refuses("[group seen]|share.order = none", "DENIED")
	r.prune = true
	r.equal(r.apply("[group team.a]|share.order = key"), "alter group team.a|delete group team.old")
}

func FuzzSyntax(f *testing.F) {
	f.Add(strings.ReplaceAll(everything, "|", "\r\n"))
	f.Fuzz(func(t *testing.T, text string) {
		parse([]byte(text))
		words := []string{text, "x"}
		all, bad := parse([]byte(format([]*section{{kind: "k", names: words, entries: []entry{{key: "k", words: words}}}})))
		if len(bad) > 0 || len(all) != 1 || !slices.Equal(all[0].names, words) || !slices.Equal(all[0].entries[0].words, words) {
			t.Fatalf("%q does not survive: %v", text, bad)
		}
	})
}

func TestOnlyAnOutageIsRetried(t *testing.T) {
	f := func(want wire.Code, codes ...wire.Code) {
		t.Helper()
		var p problems
		for i, code := range codes {
			p.note(i+1, code)
		}
		if got := wire.CodeOf(p.asError("f")); got != want {
			t.Errorf("%v: %v, want %v", codes, got, want)
		}
	}
	f(wire.CodeOffline, wire.CodeOffline)
	f(wire.CodeOffline, wire.CodeUnknownTopic, wire.CodeOffline) // a delay topic lacks its target
	f(wire.CodeOffline, append(slices.Repeat([]wire.Code{wire.CodeUnknownTopic}, maxReported), wire.CodeOffline)...)
	f(wire.CodeDenied, wire.CodeDenied, wire.CodeOffline)
	f(wire.CodeInvalidRequest, wire.CodeQuota, wire.CodeUnknownTopic)
}

func TestKafkaSpellings(t *testing.T) {
	r := newRig(t)
	file := "[topic all]|delete.retention.ms = 0|segment.ms = 100"
	for _, s := range kafkaconfig.All {
		if s.Default != "" {
			file += "|" + s.Name + " = " + s.Default
		}
	}
	r.equal(r.apply(file), "create topic all")

	r.apply("[topic t]|kafka.cleanup.policy = delete|kafka.retention.ms = 86400000|segment.age = 1h")
	r.equal(r.apply("[topic t]|cleanup.policy = delete|retention.ms = 86400000|kafka.segment.ms = 3600000"), "")
	r.equal(r.apply("[topic t]|retention.ms = 86400001"), "alter topic t")
}

// Each rehearsal or submission of a step draws an id, which here takes time.
func TestRoundsDoNotPlanAgain(t *testing.T) {
	const topics = 100
	r, steps := newRig(t), 0
	r.s.newID = func() wire.UUID {
		steps++
		r.Skip(manageapi.RoundTime / 5)
		return r.NewID()
	}
	for _, retention := range []string{"1d", "2d"} {
		file := ""
		for n := range topics {
			file += fmt.Sprintf("[topic t%d]|retention.age = %s|", n, retention)
		}
		steps = 0
		r.apply(file)
		if steps != 3*topics {
			t.Errorf("%d steps, want %d: the plan, the first round's plan and the writes", steps, 3*topics)
		}
	}
}

// Rules is set by rules_test.go, because package ops imports this one.
var Rules security.Rules

func TestPruneSparesARestoredTrail(t *testing.T) {
	r := newRig(t)
	r.Create("_audit.backup", "protected=true")
	r.Create("_audit.mine")
	r.prune = true
	r.equal(r.apply("[topic a]"), "create topic a|delete topic _audit.mine")
	r.equal(r.export(), "[topic a]|partitions = 1")
}

func TestPlanWarnsOfGrowingACompactedTopic(t *testing.T) {
	r := newRig(t)
	r.apply("[topic a]|cleanup.policy = compact|[topic b]")
	for name, want := range map[string]bool{"a": true, "b": false} {
		plan, err := ask(r, r.s.Plan, "[topic "+name+"]|partitions = 2", nil)
		if err != nil || strings.Contains(fmt.Sprint(plan.Changes), "leaves its old value") != want {
			t.Errorf("topic %s: %v, %v", name, plan.Changes, err)
		}
	}
}

func TestPlanWarnsOfGrowingAStrictQueue(t *testing.T) {
	r := newRig(t)
	r.apply("[topic a]")
	r.Must(r.Wait(func(done func(error)) {
		r.Node.Submit(coord.ListQueue{ID: r.Node.Image().Topic("a").ID, Group: "ship"}, func(_ coord.Result, err error) { done(err) })
	}))
	if plan, err := ask(r, r.s.Plan, "[topic a]|partitions = 2", nil); err != nil || !strings.Contains(fmt.Sprint(plan.Changes), "stop its Kafka producers") {
		t.Errorf("%v, %v", plan.Changes, err)
	}
}
