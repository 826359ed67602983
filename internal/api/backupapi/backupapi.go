// Package backupapi holds the JSON bodies of the Backup request, which clients and
// brokers share.
package backupapi

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// The actions. The first four start a job, of which a cluster runs one at a time.
const (
	Create  = "create"
	Restore = "restore"
	Verify  = "verify"
	Delete  = "delete"

	Cancel   = "cancel"
	Forget   = "forget"
	Schedule = "schedule"
	List     = "list"
	Status   = "status"
)

// The states of a job.
const (
	Running = "running"
	Blocked = "blocked" // a restore that needs an operator, and keeps trying
	Done    = "done"
	Failed  = "failed"
)

// AuditPrefix begins the name of a topic that holds a restored audit trail.
const AuditPrefix = "_audit."

// MaxRequestBytes bounds the body of a request.
const MaxRequestBytes = 16 << 10

// A Request is the body of a wire.BackupRequest. Durations and times are in milliseconds.
type Request struct {
	Action   string `json:"action"`
	Job      string `json:"job,omitzero"` // chosen by the client, so that a retry starts nothing
	URL      string `json:"url,omitzero"`
	ID       string `json:"id,omitzero"`
	Rate     int64  `json:"rate,omitzero"`
	Full     bool   `json:"full,omitzero"`
	MaxPause int64  `json:"max_pause_ms,omitzero"`

	SkipDamaged bool `json:"skip_damaged,omitzero"`
	DryRun      bool `json:"dry_run,omitzero"`

	// WithoutErasures precedes the long fields, since the audit trail shortens a request.
	WithoutErasures []string `json:"without_erasures,omitempty"`

	Topics      map[string]string `json:"topics,omitempty"` // from old names to new ones
	Replication int16             `json:"replicas,omitzero"`
	Settings    map[string]string `json:"settings,omitempty"`
	// Preview makes List respond only with the warning for a restore with these options.
	Preview bool `json:"preview,omitzero"`

	Every int64 `json:"every_ms,omitzero"`
	Keep  int   `json:"keep,omitzero"`
}

// Message returns the request as it is sent.
func (r Request) Message() *wire.BackupRequest {
	body, _ := json.Marshal(r) // its types cannot fail
	return &wire.BackupRequest{Body: string(body)}
}

// Parse decodes a request. It refuses unknown fields: ignoring an option could restore the wrong data.
func Parse(m *wire.BackupRequest) (r Request, _ error) {
	if len(m.Body) > MaxRequestBytes {
		return r, wire.Errorf(wire.CodeTooLarge, "a backup request of %d bytes; the limit is %d", len(m.Body), MaxRequestBytes)
	}
	d := json.NewDecoder(strings.NewReader(m.Body))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil {
		return r, wire.Errorf(wire.CodeInvalidRequest, "backup request: %.200s", err)
	}
	if !slices.Contains([]string{Create, Restore, Verify, Delete, Cancel, Forget, Schedule, List, Status}, r.Action) {
		return r, wire.Errorf(wire.CodeInvalidRequest, "there is no backup action %.40q", r.Action)
	}
	return r, nil
}

// A Response is the body of a wire.BackupResponse.
type Response struct {
	Jobs     []Job    `json:"jobs,omitzero"` // newest first
	Schedule *Request `json:"schedule,omitzero"`
	Backups  []Backup `json:"backups,omitzero"` // oldest first
	Holes    []Hole   `json:"holes,omitzero"`   // of the job that a status request names
	Warning  string   `json:"warning,omitzero"` // of a preview
}

// A Job converts to client.BackupJob, which documents the fields.
type Job struct {
	Job         string `json:"job"`
	Action      string `json:"action"`
	URL         string `json:"url"`
	ID          string `json:"id"`
	State       string `json:"state"`
	Started     int64  `json:"started_ms"`
	Partitions  int    `json:"partitions"`
	Finished    int    `json:"finished_partitions"`
	Bytes       int64  `json:"bytes"`
	PauseMillis int64  `json:"pause_ms"`
	Error       string `json:"error"`
	Warning     string `json:"warning"`
	DryRun      bool   `json:"dry_run,omitzero"`
	Holes       int    `json:"hole_count,omitzero"`
}

// A Backup converts to client.Backup, which documents the fields.
type Backup struct {
	ID         string `json:"id"`
	State      string `json:"state"`
	Time       int64  `json:"time_ms"`
	Scheduled  bool   `json:"scheduled"`
	Topics     int    `json:"topics"`
	Partitions int    `json:"partitions"`
	Bytes      int64  `json:"bytes"`
	NewBytes   int64  `json:"new_bytes"`
	Error      string `json:"error"`
	Key        string `json:"key"`
}

// A Hole converts to client.BackupHole, which documents the fields.
type Hole struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	From      wire.Offset `json:"from"`
	To        wire.Offset `json:"to"`
	Cause     string      `json:"cause"`
}
