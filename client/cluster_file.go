package client

import (
	"context"
	"fmt"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A ClusterFile describes topics, group settings, users, ACLs and quotas;
// docs/operate/cluster-file.md gives the format.
type ClusterFile struct {
	Name  string   // for errors
	Text  []byte   // must not change until Apply has returned
	Only  []string // some of "topics", "groups", "users", "acls" and "quotas"; empty: all
	Prune bool     // delete what the file does not list
}

// A FileChange is one difference between a file and the cluster.
type FileChange struct {
	Action string `json:"action"` // create, alter, or with Prune delete
	Kind   string `json:"kind"`   // of the section
	Name   string `json:"name"`
	Detail string `json:"detail"`
	Line   int    `json:"line"` // 0 if the file lacks the section
}

// A FilePlan lists the checked changes that make the cluster match a file.
type FilePlan struct {
	Changes  []FileChange // in the order in which Apply makes them
	Unlisted int          // what stays only because Prune is off

	request manageapi.FileRequest
	confirm bool
}

// Export returns the text of the cluster's file; see ClusterFile.Only.
func (o Operator) Export(ctx context.Context, only ...string) (text string, err error) {
	err = o.manage(ctx, 0, manageapi.Export, manageapi.FileRequest{Only: only}, &text)
	return text, err
}

// Plan compares a file with the cluster and checks every change, including the caller's
// rights. It changes nothing. The error has a line for each problem.
func (o Operator) Plan(ctx context.Context, f ClusterFile) (*FilePlan, error) {
	if len(f.Text) > manageapi.MaxFileBytes {
		return nil, wire.Errorf(wire.CodeTooLarge, "%s is larger than %s", f.Name, units.FormatSize(manageapi.MaxFileBytes))
	}
	var r manageapi.FileResult
	p := &FilePlan{request: manageapi.FileRequest{Name: f.Name, Text: f.Text, Only: f.Only, Prune: f.Prune}}
	if err := o.manage(ctx, 0, manageapi.Plan, p.request, &r); err != nil {
		return nil, err
	}
	for _, c := range r.Changes {
		p.Changes = append(p.Changes, FileChange(c))
	}
	p.Unlisted, p.request.Approved, p.confirm = r.Unlisted, r.Approved, r.Confirm
	return p, nil
}

// Apply makes the changes of a plan, and fails with CONFLICT if the file now needs others.
// It is not atomic: after an error, plan and apply again. progress, which may be nil, gets
// the number of changes made every few seconds until the last. If the file names min.insync.racks
// or backlog.groups, Apply succeeds only once the leaders have that value, also for a plan without changes.
func (o Operator) Apply(ctx context.Context, p *FilePlan, progress func(done int)) error {
	req, done := p.request, 0
	for confirm := p.confirm; confirm || len(req.Approved) > 0; confirm = false {
		var r manageapi.FileResult
		ctx, change := beginChange(ctx, wire.APIManage)
		if err := change.outcome(o.manage(ctx, manageapi.RoundTime, manageapi.Apply, req, &r)); err != nil {
			return fmt.Errorf("%d of %d changes are confirmed; apply the file again for the rest: %w", done, len(p.Changes), err)
		}
		if req.Approved, done = r.Approved, len(p.Changes)-r.Remaining; progress != nil && r.Remaining > 0 {
			progress(done)
		}
	}
	return nil
}
