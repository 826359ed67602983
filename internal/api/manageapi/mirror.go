package manageapi

import "github.com/teralog/teralog/wire"

// The actions that a mirror asks of its source.
const (
	MirrorAccess        = "mirror-access"         // EntriesRequest, Entries: users, ACLs and quotas
	MirrorGroupSettings = "mirror-group-settings" // EntriesRequest, Entries
	MirrorHandlers      = "mirror-handlers"       // the names of groups, a list of HiddenTopic
)

// An EntriesRequest asks for a page of metadata entries.
type EntriesRequest struct {
	Cluster     wire.UUID `json:"cluster"` // of the mirror
	VersionOnly bool      `json:"version_only"`
	Skip        int       `json:"skip"` // the entries of earlier pages
	// Members also asks for the roles that give the owners of topics a tenant. Older mirrors would refuse them.
	Members bool `json:"members,omitempty"`
}

// Entries is one page. Pages belong together if they have the same Version.
type Entries struct {
	Version int64  `json:"version"`
	Logins  Logins `json:"logins"`
	// Protections names what guards access and audit in the cluster, in words that never change.
	Protections []string `json:"protections,omitempty"`
	Entries     []Entry  `json:"entries"`
	More        bool     `json:"more"`
}

// Logins says how a broker identifies its clients.
type Logins struct {
	Required         bool   `json:"required"`
	Passwords        bool   `json:"passwords"`
	CertificateField string `json:"certificate_field"` // "": it takes no client certificates
	Issuer           string `json:"issuer,omitempty"`  // of the tokens that it takes
	// TokenSettings are the others that those tokens depend on, each as "key = value".
	TokenSettings []string `json:"token_settings,omitempty"`
}

// An Entry is an item of a metadata table, in its stored form.
type Entry struct {
	Table string `json:"table"`
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`

	// These describe an entry that a mirror has copied from the cluster that asks.
	Following bool `json:"following,omitempty"` // that mirror still copies it
	Inherited bool `json:"inherited,omitempty"` // it no longer does
	Deleted   bool `json:"deleted,omitempty"`
	// UntouchedSince is the id of that mirror, if it was promoted by force or deleted, and the entry is still as it was copied.
	UntouchedSince wire.UUID `json:"untouched_since,omitzero"`
}

// A HiddenTopic holds retries or dead letters of the topic Source, and the caller may not describe it.
type HiddenTopic struct {
	Name   string `json:"name"`
	Source string `json:"source"`
}
