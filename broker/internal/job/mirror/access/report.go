package access

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

const maxAccessWarnings = 16

// An accessReport is the outcome of copying users, ACLs and quotas. It is stored because it
// is needed most when the source is gone.
type accessReport struct {
	Copied       bool             `json:"copied"` // at least once
	Source       manageapi.Logins `json:"source"`
	Warnings     []string         `json:"warnings"`
	FailingSince int64            `json:"failing_since"` // in ms; 0: the last attempt succeeded

	// These are also stored without --acls; see NoteProtections.
	Protections []string `json:"protections,omitempty"`
	Topics      []string `json:"topics,omitempty"`
}

func accessReportOf(image *coord.Image, mirror string) (report accessReport) {
	item, _ := image.Get(meta.AccessTable, mirror)
	_ = json.Unmarshal(item.Value, &report) // without an item, nothing has been copied
	return report
}

// abridged replaces the texts beyond maxAccessWarnings by their number in format.
func abridged(texts []string, format string) []string {
	if more := len(texts) - maxAccessWarnings; more > 0 {
		return append(slices.Clip(texts[:maxAccessWarnings]), fmt.Sprintf(format, more))
	}
	return texts
}

func (c Copier) storeReport(co *task.Coro, l *listing, failure error) error {
	report := accessReportOf(c.Image(), c.Name)
	if failure == nil {
		report.Copied, report.Source, report.FailingSince = true, l.Logins, 0
		report.Warnings = abridged(l.warnings, "%d more users or rules differ")
	} else if report.FailingSince == 0 {
		report.FailingSince = c.Now().Wall
	}
	return c.store(co, report)
}

// store writes only if the report has changed.
func (c Copier) store(co *task.Coro, report accessReport) error {
	value, _ := json.Marshal(report) // the type always marshals
	if old, _ := c.Image().Get(meta.AccessTable, c.Name); c.DryRun || c.Stopped || bytes.Equal(old.Value, value) {
		return nil
	}
	return c.PutAll(co, c.Submit, []coord.Op{{Table: meta.AccessTable, Key: c.Name, Value: value}})
}

// differences returns how logins and rights here differ from the source's, although they were copied.
func (r accessReport) differences(here host.Logins) (all []string) {
	switch source := r.Source; {
	case !r.Copied:
	case source.Required && !here.Required:
		all = append(all, warnNoLogins)
	case !source.Required && here.Required:
		all = append(all, "this cluster requires logins and the source does not, so its clients may have none")
	case source.Required:
		if source.Issuer != "" && here.Issuer != source.Issuer {
			all = append(all, fmt.Sprintf("clients with tokens need oidc-issuer = %.200q here", source.Issuer))
		}
		if lacks := missing(source.TokenSettings, here.TokenSettings); len(lacks) > 0 {
			all = append(all, fmt.Sprintf("clients with tokens need %.200q here", lacks))
		}
		if here.Issuer != "" && here.Issuer != source.Issuer {
			all = append(all, fmt.Sprintf("the source does not trust %.200q, whose tokens have the copied rights of their names and roles here", here.Issuer))
		}
		if source.Passwords && !here.Passwords {
			all = append(all, "the source takes passwords and this cluster does not; set auth = scram")
		}
		if source.CertificateField != "" && source.CertificateField != here.CertificateField {
			all = append(all, fmt.Sprintf("clients with certificates need tls-client-ca and tls-principal = %.20s "+
				"here, as in the source", source.CertificateField))
		}
	}
	return append(all, r.Warnings...)
}

const warnNoLogins = "this cluster requires no logins, so no ACL applies; set auth on its brokers"

// Warnings returns what would not work for logins and rights after a promotion, or would be guarded less.
// It needs only this cluster's metadata.
func Warnings(h *host.Host, rec meta.Record) []string {
	return append(loginWarnings(h.Image(), rec, h.Logins), accessReportOf(h.Image(), rec.Name).weaknesses(h)...)
}

func loginWarnings(image *coord.Image, rec meta.Record, here host.Logins) (all []string) {
	switch {
	case rec.ACLs && !rec.FromKafka():
	case !here.Required && (rec.ACLs || rec.Access.User != "" || rec.Access.Cert != ""):
		return []string{warnNoLogins}
	case !here.Required:
		return nil
	case rec.ACLs:
		return []string{"Kafka's users and quotas are not copied: only users that were created here can log in"}
	default:
		return []string{"the mirror copies no users, ACLs or quotas, so only those that this cluster has apply; see --acls"}
	}
	report := accessReportOf(image, rec.Name)
	switch {
	case !report.Copied:
		all = append(all, "the source's users, ACLs and quotas have not been copied yet")
	case report.FailingSince != 0:
		since := time.UnixMilli(report.FailingSince).UTC().Format(time.RFC3339)
		all = append(all, "changes of users, ACLs and quotas, including revocations, have not been copied since "+since)
	case rec.State == wire.MirrorPaused || rec.State == wire.MirrorFailed:
		all = append(all, fmt.Sprintf("changes of users, ACLs and quotas are not copied while the mirror is %v", rec.State))
	}
	return append(all, report.differences(here)...)
}

// Health reports the differences. Failures to copy show as a stalled mirror.
func Health(r *health.Report, h *host.Host) {
	image := h.Image()
	for item := range image.Items(meta.MirrorsTable, "") {
		rec, report := meta.ReadRecord(item), accessReportOf(image, item.Key)
		if rec.State >= wire.MirrorPromoting {
			continue
		}
		all := report.weaknesses(h)
		if rec.ACLs {
			all = append(report.differences(h.Logins), all...)
		}
		if len(all) > 0 {
			command := "teralog mirror promote " + health.Quote(item.Key) + " --dry-run"
			r.Warning("mirror_access", fmt.Sprintf("mirror %q: %s", item.Key, all[0]), command)
		}
	}
}

// notes adds to the report of a dry run.
type notes struct{ report *mirrorcheck.Plan }

func (p notes) note(subject, format string, args ...any) {
	p.report.Notes = append(p.report.Notes, mirrorcheck.Note{Subject: subject, Text: fmt.Sprintf(format, args...)})
}

// Plan adds what --acls would copy to the report of a dry run. An error would block the mirror.
func (c Copier) Plan(co *task.Coro, report *mirrorcheck.Plan) error {
	p, l := notes{report}, &c.Listings.access
	if err := c.SyncAccess(co); err != nil {
		return err
	}
	m, err := c.merge(co, accessTables(true), l)
	if err != nil {
		return err
	}
	users, quotas := 0, 0
	for id := range m.wanted {
		switch id.table {
		case acl.Table:
			p.report.ACLs = append(p.report.ACLs, acl.FromKey(id.key).String())
		case auth.UserTable:
			users++
		default:
			quotas++
		}
	}
	p.note("--acls", "it also covers %d users and %d quotas; %s keeps this cluster's password", users, quotas, auth.Admin)
	for _, text := range (accessReport{Copied: true, Source: l.Logins, Warnings: m.warnings}).differences(c.Logins) {
		p.note("--acls", "%s", text)
	}
	return nil
}
