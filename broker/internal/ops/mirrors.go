package ops

import (
	"fmt"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/job/mirror/export"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

var mirrorOps = []*Operation{
	{Name: "mirror.list", Needs: Rights{Cluster: describe}, HTTP: routes{"/api/mirrors"},
		native: handle(describeMirrors)},
	mirrorChange("mirror.create", wire.MirrorCreate),
	mirrorChange("mirror.alter", wire.MirrorUpdate, wire.MirrorSetAccess),
	mirrorChange("mirror.pause", wire.MirrorPause),
	mirrorChange("mirror.resume", wire.MirrorResume, wire.MirrorRewind),
	mirrorChange("mirror.promote", wire.MirrorPromote, wire.MirrorPromoteTopics),
	mirrorChange("mirror.force-promote", wire.MirrorForcePromote, wire.MirrorForcePromoteTopics, wire.MirrorPromoteWithoutCut),
	mirrorChange("mirror.accept-gaps", wire.MirrorAcceptGaps),
	mirrorChange("mirror.delete", wire.MirrorDelete),
	// A check needs the right to create a mirror, since it connects to another cluster.
	{Name: "mirror.check", Needs: Rights{Cluster: alter}, Audit: "mirror.dry-run",
		native: via(mirrors, (*mirror.Service).Check), check: on(checkDryRun)},

	// What another cluster's mirror asks of its source. The data plane checks the fetch.
	{Name: "mirror.fetch", Needs: Rights{Topic: read}, native: via(mirrored, (*export.Source).ServeFetch),
		check: checkedLater},
	{Name: "mirror.copy-access", Needs: Rights{Cluster: alter}, Superuser: true, Audit: "mirror.copy-access",
		native: viaJSON(mirrored, (*export.Source).ServeAccess), actions: []any{manageapi.MirrorAccess},
		check: on(checkCopyAccess)},
	// Like other listings, these two leave out the groups that the caller may not describe.
	{Name: "mirror.list-group-settings", Open: true,
		native: viaJSON(mirrored, (*export.Source).ServeGroupSettings), actions: []any{manageapi.MirrorGroupSettings}},
	{Name: "mirror.list-handlers", Open: true,
		native: viaJSON(mirrored, (*export.Source).ServeHandlers), actions: []any{manageapi.MirrorHandlers}},
	{Name: "mirror.hold-tombstones", Needs: Rights{Topic: read}, native: handle(holdForMirror),
		check: on(func(c *check, r *wire.MirrorHoldRequest) { c.needTopic(r.Topic) })},
	{Name: "mirror.follow-erasures", Open: true, Note: "topics without `read` are left out", Level: feature.Erasures, subject: "an erasure",
		native: via(mirrored, (*export.Source).ServeErasures)},
	{Name: "mirror.cut", Needs: Rights{Topic: read}, Note: "also `alter-configs` for delayed records, and `describe` on groups",
		native: via(cuts, (*cut.Service).Serve), check: checkedLater},
	{Name: "mirror.move-delays", Needs: Rights{Topic: read}, Note: "also `alter-configs`", Audit: "mirror.move-delays",
		native: via(delays, (*coordinators.Delays).Export), check: on(checkExportDelays)},
}

func mirrored(s *Services) *export.Source { return s.Mirrors.Source }

func mirrorChange(name string, actions ...any) *Operation {
	return &Operation{Name: name, Needs: Rights{Cluster: alter}, Audit: name,
		native: handle(alterMirror), actions: actions, check: on(checkAlterMirror)}
}

func checkAlterMirror(c *check, r *wire.AlterMirrorRequest) {
	detail := fmt.Sprintf("mirror %.249q", r.Spec.Name)
	if r.Action <= wire.MirrorSetAccess {
		detail += fmt.Sprintf(" source %.500s topics %.500s", mirrorSource(r.Spec), fmt.Sprint(r.Spec.Topics))
	} else if r.Action == wire.MirrorPromoteTopics || r.Action == wire.MirrorForcePromoteTopics {
		detail += fmt.Sprintf(" topics %.500s", fmt.Sprint(r.Spec.Topics))
	}
	if r.Action == wire.MirrorPromoteWithoutCut {
		detail += " without a cut"
	}
	if r.Action == wire.MirrorRewind {
		detail += " with a rewind"
	}
	if r.Spec.ACLs {
		detail += " with ACLs"
	}
	c.audit(cluster, "", "%s", detail)
}

func checkDryRun(c *check, r *wire.CheckMirrorRequest) {
	if len(r.Spec.Source) > 0 {
		c.audit(cluster, "", "mirror %.249q source %.500s", r.Spec.Name, mirrorSource(r.Spec))
	}
}

// checkCopyAccess audits the requests that reveal password verifiers.
func checkCopyAccess(c *check, m *wire.ManageRequest) {
	var r manageapi.EntriesRequest
	if manageapi.Decode(m.Body, &r) == nil && !r.VersionOnly {
		c.audit(cluster, "", "for cluster %v", r.Cluster)
	}
}

// mirrorSource leaves out addresses that may hold a password. Such a request is refused.
func mirrorSource(spec wire.MirrorSpec) string {
	if text := fmt.Sprint(spec.Source); !strings.Contains(text, "@") {
		return text
	}
	return "[invalid]"
}

// checkExportDelays needs the rights to copy a topic and to seal it.
func checkExportDelays(c *check, r *wire.ExportDelaysRequest) {
	name := c.needPartition(r.Target)
	if !c.unknownTopic {
		c.also(alterConfigs, topic, name)
	}
	if r.RemoveAll {
		c.audit(topic, name, "partition %d, all records", r.Target.Partition)
	} else if len(r.Remove) > 0 {
		c.audit(topic, name, "partition %d, %d records", r.Target.Partition, len(r.Remove))
	}
}

func alterMirror(s *Services, who *admission.Caller, req *wire.AlterMirrorRequest, reply Reply) {
	submit := func(cmd coord.Command, done func(coord.Result, error)) { s.Topics.Submit(who, cmd, done) }
	s.Mirrors.Alter(req, submit, func(err error) { reply(&wire.AlterMirrorResponse{}, err) })
}

func describeMirrors(s *Services, _ *admission.Caller, req *wire.DescribeMirrorsRequest, reply Reply) {
	s.Mirrors.Describe(req.Name, func(resp *wire.DescribeMirrorsResponse, err error) { reply(resp, err) })
}

func (s *Services) describeLocalMirrors(req *wire.DescribeMirrorsRequest, reply Reply) {
	s.Mirrors.DescribeLocal(req.Name, func(resp *wire.DescribeMirrorsResponse) { reply(resp, nil) })
}

func holdForMirror(s *Services, _ *admission.Caller, req *wire.MirrorHoldRequest, reply Reply) {
	mirrored(s).ServeHold(req, func(err error) { reply(&wire.MirrorHoldResponse{}, err) })
}

func cuts(s *Services) *cut.Service { return s.Cuts }

func (s *Services) cutForPeer(req *wire.MirrorCutRequest, reply Reply) {
	if cut.Actions[req.Action] != nil {
		s.Cuts.ServePeer(req, reply)
	} else {
		s.Mirrors.ServePeer(req, reply)
	}
}
