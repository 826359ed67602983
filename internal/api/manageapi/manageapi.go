// Package manageapi defines the JSON bodies of wire.ManageRequest and wire.ManageResponse.
// Package client documents the fields that it passes on.
//
// The list of actions is closed. Declare a new request in package wire or peer.
package manageapi

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/teralog/teralog/wire"
)

// The actions, with the types of their requests and responses.
const (
	Measure       = "measure"        // MeasureRequest, Activity
	ListSettings  = "settings"       // an empty object, Settings
	AlterSettings = "alter-settings" // AlterSettingsRequest, an empty object
	Export        = "export"         // FileRequest, a string
	Plan          = "plan"           // FileRequest, FileResult
	Apply         = "apply"          // FileRequest, FileResult
	Redrive       = "dlq.redrive"    // LettersReport, an empty object
	Discard       = "dlq.discard"    // likewise
	AuditHeads    = "audit-heads"    // the number of a page, from 0; []wire.AuditChain, which is empty after the last
	Overview      = "overview"       // between brokers: an empty object, that of /api/overview
	Relay         = "relay"          // between brokers, and not JSON: a relay.Request, a whole response frame
)

// MaxFileBytes bounds a cluster file, so that it fits a request together with its approvals.
const MaxFileBytes = 4 << 20

// RoundTime is how long one Apply starts new changes. Then it reports its progress.
const RoundTime = 2 * time.Second

// Request encodes a request.
func Request(action string, body any) *wire.ManageRequest {
	return &wire.ManageRequest{Action: action, Body: Response(body).Body}
}

// Response encodes a response.
func Response(body any) *wire.ManageResponse {
	text, err := json.Marshal(body)
	if err != nil {
		panic(fmt.Sprintf("BUG: encode %T: %v", body, err))
	}
	return &wire.ManageResponse{Body: string(text)}
}

// Decode reads a body into v.
func Decode(body string, v any) error {
	if err := json.Unmarshal([]byte(body), v); err != nil {
		return wire.Errorf(wire.CodeInvalidRequest, "malformed body: %.200v", err)
	}
	return nil
}

// A LettersReport tells the audit trail that a client begins a redrive or a discard, or has ended it.
type LettersReport struct {
	Group string      `json:"group"`
	From  wire.Offset `json:"from"`            // in the dead-letter topic
	End   wire.Offset `json:"end"`             // exclusive
	Edits bool        `json:"edits,omitempty"` // the redrive may change values

	Ended  bool      `json:"ended"`
	Moved  int64     `json:"moved"`
	Edited int64     `json:"edited,omitempty"` // of those
	Code   wire.Code `json:"code"`
	Error  string    `json:"error"` // empty after a success
}

// MaxActivityRows bounds each list of an Activity, so that it fits a frame.
const MaxActivityRows = 5000

// A MeasureRequest asks for the activity during the next window. Zero values are defaults.
type MeasureRequest struct {
	WindowMillis  int64  `json:"window_ms"`
	Limit         int    `json:"limit"`
	SortBy        string `json:"sort_by"`
	Match         string `json:"match"`
	PerConnection bool   `json:"per_connection"`
}

// Rates are per second.
type Rates struct {
	BytesIn  float64 `json:"bytes_in"`
	BytesOut float64 `json:"bytes_out"`
	Records  float64 `json:"records"`  // of topics and partitions
	Requests float64 `json:"requests"` // of clients
}

// A LogRow is the traffic of a partition on its leader Node, or of a topic; then both are -1.
type LogRow struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Node      wire.NodeID `json:"node"`
	Rates
}

// An Identity is what the connections of one ClientRow have in common.
type Identity struct {
	User     string `json:"user"`
	Client   string `json:"client"`
	Address  string `json:"address"`
	Protocol string `json:"protocol"`
	Software string `json:"software"`
	TLS      bool   `json:"tls"`
}

// A ClientRow is the traffic of one or more connections.
type ClientRow struct {
	Identity
	Connections int           `json:"connections"`
	Nodes       []wire.NodeID `json:"nodes"`
	Rates
}

// A TenantRow is what a tenant stores.
type TenantRow struct {
	Tenant      string `json:"tenant"`
	StoredBytes int64  `json:"stored_bytes"`
	LimitBytes  int64  `json:"limit_bytes"`
}

// Activity is the traffic of a broker or a cluster.
type Activity struct {
	Total       Rates         `json:"total"`
	Connections int           `json:"connections"`
	Topics      []LogRow      `json:"topics"`
	Partitions  []LogRow      `json:"partitions"`
	Clients     []ClientRow   `json:"clients"`
	Tenants     []TenantRow   `json:"tenants"`
	Missing     []wire.NodeID `json:"missing_nodes"`
}

// A Setting is a value in force on one broker.
type Setting struct {
	Node   wire.NodeID `json:"node"`
	Name   string      `json:"name"`
	Value  string      `json:"value"`
	Source string      `json:"source"`
}

// Settings lists the settings that can change at run time.
type Settings struct {
	Settings []Setting     `json:"settings"`
	Missing  []wire.NodeID `json:"missing_nodes"`
}

// An AlterSettingsRequest changes the overrides of one broker, or with Node 0 of all.
type AlterSettingsRequest struct {
	Node  wire.NodeID       `json:"node"`
	Set   map[string]string `json:"set"`
	Unset []string          `json:"unset"`
}

// A FileRequest carries a cluster file. Export uses Only alone.
type FileRequest struct {
	Name     string   `json:"name"`
	Text     []byte   `json:"text"`
	Only     []string `json:"only"`
	Prune    bool     `json:"prune"`
	Approved []byte   `json:"approved"` // for Apply: that of the last FileResult
}

// A Change is one difference between a file and the cluster.
type Change struct {
	Action string `json:"action"`
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Detail string `json:"detail"`
	Line   int    `json:"line"`
}

// A FileResult says what remains to be done. That of Apply lists no changes.
type FileResult struct {
	Changes   []Change `json:"changes"`
	Unlisted  int      `json:"unlisted"`
	Remaining int      `json:"remaining"`
	Approved  []byte   `json:"approved"`          // identifies the remaining changes
	Confirm   bool     `json:"confirm,omitempty"` // of Plan: Apply is needed even without changes
}

// HiddenHeadsProbe is a page of AuditHeads that is empty, and fails if the others lack the heads
// behind delete markers.
const HiddenHeadsProbe = -2
