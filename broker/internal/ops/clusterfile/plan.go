package clusterfile

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// A kind is one kind of section.
type kind struct {
	name, part string // in a header, and in FileRequest.Only
	form       string // of the header
	names      []int  // how many words may follow the name
	export     func(*coord.Image) []*section
	// plan adds the steps for a section of the file, and remove for one that the file lacks.
	plan, remove func(*planner, *section)
}

var kinds = []kind{
	{"defaults", "topics", "[defaults]", []int{0}, exportDefaults, planDefaults, planDefaults},
	{"topic", "topics", "[topic NAME]", []int{1}, exportTopics, planTopic, removeTopic},
	{"group", "groups", "[group NAME]", []int{1}, exportGroups, planGroup, removeGroup},
	{"user", "users", "[user NAME]", []int{1}, exportUsers, planUser, removeUser},
	{"acl", "acls", "[acl USER]", []int{1}, exportACLs, planACLs, planACLs},
	{"quota", "quotas", "[quota tenant|user|topic NAME]", []int{2}, exportQuotas, planQuota, planQuota},
	{"client-quota", "quotas", clientQuotaForm, []int{2, 4}, exportClientQuotas, planClientQuota, planClientQuota},
}

// resources holds the kinds of sections that need a right on what they name, and none on the cluster.
var resources = map[string]wire.ResourceType{"topic": wire.ResourceTopic, "group": wire.ResourceGroup}

// isTeam reports whether a caller's file is limited to its own topics and groups.
func isTeam(who *admission.Caller) bool { return !who.May(wire.OpDescribe, wire.ResourceCluster, "") }

// needCluster returns, and has audited, the denial of what only a team cannot do.
func needCluster(who *admission.Caller) error {
	return who.Authorize(wire.OpDescribe, wire.ResourceCluster, "")
}

// selectKinds returns the kinds of the named parts, or all that the caller may use.
func selectKinds(who *admission.Caller, only []string) ([]kind, error) {
	team := isTeam(who)
	for _, part := range only {
		if !slices.ContainsFunc(kinds, func(k kind) bool { return k.part == part }) {
			return nil, wire.Errorf(wire.CodeInvalidRequest, "unknown part %.40q; expected topics, groups, users, acls or quotas", part)
		}
		if team && part != "topics" && part != "groups" {
			return nil, cmp.Or(needCluster(who), error(wire.CodeDenied))
		}
	}
	return slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool {
		_, forTeams := resources[k.name]
		return len(only) > 0 && !slices.Contains(only, k.part) || team && !forTeams
	}), nil
}

// A phase orders the steps. A topic gets its own settings before the defaults change and
// loses them afterwards, so that no retention applies in between that neither state has.
// ACLs come last, because they can take the caller's rights away.
type phase int

const (
	phaseAccounts phase = iota
	phaseAlter
	phaseDefaults
	phaseCreate
	phaseRemove
	phaseACLs
)

// A step is one write.
type step struct {
	phase   phase
	changes []manageapi.Change // at least one
	// write is a coord.Command, wire.AlterUserRequest, wire.Quota, wire.ClientQuota or wire.AlterACLsRequest.
	write any
	lines map[string]int // of the words by which errors name the entries
}

// blame returns the line of the entry that err names first, or else of the first change.
func (s step) blame(err error) int {
	for _, word := range strings.FieldsFunc(err.Error(), func(r rune) bool { return strings.ContainsRune(` =:;,"`, r) }) {
		if line := s.lines[word]; line > 0 {
			return line
		}
	}
	return s.changes[0].Line
}

// A planner compares a file with the metadata.
type planner struct {
	problems
	who   *admission.Caller
	image *coord.Image
	prune bool

	steps      []step
	confirm    []coord.Command // name min.insync.racks and backlog.groups wherever the file does; never submitted
	unlisted   int             // what prune would remove
	acls       wire.AlterACLsRequest
	aclChanges []manageapi.Change

	outcome *coord.Image // after the steps, once they are rehearsed
}

func (s *section) change(line int, action, format string, args ...any) manageapi.Change {
	return manageapi.Change{Action: action, Kind: s.kind, Name: join(s.names), Detail: fmt.Sprintf(format, args...), Line: line}
}

// add adds a step, unless it changes nothing.
func (p *planner) add(when phase, write any, lines map[string]int, changes ...manageapi.Change) {
	if len(changes) > 0 {
		p.steps = append(p.steps, step{when, changes, write, lines})
	}
}

// removes is asked about each thing that the file lacks.
func (p *planner) removes() bool {
	if !p.prune {
		p.unlisted++
	}
	return p.prune
}

// compare finds the steps for the kinds that selectKinds has selected from the parts in only.
func (p *planner) compare(file []*section, selected []kind, only []string) {
	listed := map[string]int{}
	file = slices.DeleteFunc(file, func(s *section) bool { return !p.note(s.line, s.check(listed)) })
	if p.prune && len(file) == 0 {
		p.note(0, errors.New("the file has no sections, so pruning would delete everything"))
	}
	for _, s := range file { // a team's other sections must not pass for applied
		k := kindOf(s)
		inParts := len(only) == 0 || slices.Contains(only, k.part)
		if inParts && !slices.ContainsFunc(selected, func(other kind) bool { return other.name == k.name }) {
			p.note(s.line, cmp.Or(needCluster(p.who), error(wire.CodeDenied)))
		}
	}
	for _, k := range selected {
		for _, s := range file {
			if s.kind == k.name {
				k.plan(p, s)
			}
		}
		for _, s := range k.export(p.image) {
			if s.entries = nil; listed[s.header()] == 0 {
				k.remove(p, s)
			}
		}
	}
	p.add(phaseACLs, p.acls, nil, p.aclChanges...)
	slices.SortStableFunc(p.steps, func(a, b step) int { return int(a.phase - b.phase) })
}

// kindOf returns nil for an unknown section.
func kindOf(s *section) *kind {
	if at := slices.IndexFunc(kinds, func(k kind) bool { return k.name == s.kind }); at >= 0 {
		return &kinds[at]
	}
	return nil
}

// check validates the header, and enters its line in listed.
func (s *section) check(listed map[string]int) error {
	switch k := kindOf(s); {
	case k == nil:
		return fmt.Errorf("unknown section %.40q; expected defaults, topic, group, user, acl, quota or client-quota", s.kind)
	case !slices.Contains(k.names, len(s.names)):
		return fmt.Errorf("expected %s; a name with spaces needs quotes", k.form)
	case listed[s.header()] > 0:
		return fmt.Errorf("%.300s is already in line %d", s.header(), listed[s.header()])
	}
	listed[s.header()] = s.line
	return nil
}

// fields returns the entries of a section that takes each of the given keys at most once.
func (p *planner) fields(s *section, keys ...string) map[string]entry {
	found := map[string]entry{}
	for _, e := range s.entries {
		if !slices.Contains(keys, e.key) {
			p.note(e.line, fmt.Errorf("unknown key %.60q; a %s has %s", e.key, s.kind, strings.Join(keys, ", ")))
		} else if p.once(e, found[e.key].line) {
			found[e.key] = e
		}
	}
	return found
}

// once refuses an entry whose key has an earlier line.
func (p *planner) once(e entry, earlier int) bool {
	return earlier == 0 || p.note(e.line, fmt.Errorf("%.60q is already set in line %d", e.key, earlier))
}

// maxPasses bounds the chains of steps that depend on later ones.
const maxPasses = 4

// rehearse tries every step. One that fails gets another turn after the others, which may
// create its delay target or free its quota. The steps end up in an order that works.
func (p *planner) rehearse(try func(write any) error) {
	var waiting []step
	var failures problems
	waiting, p.steps = p.steps, nil
	for pass, progress := 0, true; pass < maxPasses && progress; pass++ {
		turn := waiting
		waiting, failures = nil, nil
		for _, s := range turn {
			if err := try(s.write); err != nil {
				waiting = append(waiting, s)
				failures.note(s.blame(err), err)
			} else if s.phase == phaseACLs {
				defer func() { p.steps = append(p.steps, s) }()
			} else {
				p.steps = append(p.steps, s)
			}
		}
		progress = len(waiting) < len(turn)
	}
	p.problems = append(p.problems, failures...)
}

const digestBytes = 8

// summarize returns the changes of the steps, with a digest of each in Approved.
func summarize(steps []step) manageapi.FileResult {
	r := manageapi.FileResult{Changes: []manageapi.Change{}}
	for _, s := range steps {
		for _, c := range s.changes {
			sum := sha256.Sum256(fmt.Appendf(nil, "%#v", c))
			r.Changes, r.Approved = append(r.Changes, c), append(r.Approved, sum[:digestBytes]...)
		}
	}
	r.Remaining = len(r.Changes)
	return r
}

// checkApproved returns CONFLICT if the steps make a change that is not approved.
func checkApproved(steps []step, approved []byte) error {
	known, r := map[string]bool{}, summarize(steps)
	for digest := range slices.Chunk(approved, digestBytes) {
		known[string(digest)] = true
	}
	for i, c := range r.Changes {
		if !known[string(r.Approved[i*digestBytes:][:digestBytes])] {
			return wire.Errorf(wire.CodeConflict, "%s %s has changed since the file was compared with the cluster", c.Kind, c.Name)
		}
	}
	return nil
}
