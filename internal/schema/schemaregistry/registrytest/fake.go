// Package registrytest has a schema registry for tests, which needs only Go.
package registrytest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"sync"
)

// A Schema is one version of a subject.
type Schema struct {
	Type       string      `json:"schemaType,omitempty"` // empty: Avro
	Text       string      `json:"schema"`
	References []Reference `json:"references,omitempty"`
	Serialized string      `json:"-"` // the response to format=serialized; empty: Text
	ID         uint32      `json:"id"`
}

// A Reference names a Schema.
type Reference struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// A Fake is the HTTP handler of a registry. The zero value has no schemas.
type Fake struct {
	mu        sync.Mutex
	responses map[string]any // by request URI
	versions  map[string][]int
	ids       uint32
	requests  int
	instead   http.HandlerFunc
}

// Add registers the next version of a subject, and returns the frame of its records.
func (f *Fake) Add(subject string, s Schema) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.responses == nil {
		f.responses, f.versions = map[string]any{}, map[string][]int{}
	}
	f.ids++
	s.ID = f.ids
	version, path := len(f.versions[subject])+1, "/subjects/"+url.PathEscape(subject)+"/versions"
	f.versions[subject] = append(f.versions[subject], version)
	f.responses[path+"?deleted=true"] = f.versions[subject]
	f.responses[fmt.Sprintf("%s/%d?deleted=true", path, version)] = s
	f.responses[fmt.Sprintf("/schemas/ids/%d", s.ID)] = s
	if s.Serialized != "" {
		s.Text = s.Serialized
	}
	f.responses[fmt.Sprintf("/schemas/ids/%d?format=serialized", s.ID)] = s
	return Frame(s.ID)
}

// Frame returns the bytes that precede the data of a schema.
func Frame(id uint32) string { return string(binary.BigEndian.AppendUint32([]byte{0}, id)) }

// AvroString returns the Avro encoding of a string.
func AvroString(s string) string { return string(binary.AppendVarint(nil, int64(len(s)))) + s }

// Instead makes h serve all requests, or with nil the registry again.
func (f *Fake) Instead(h http.HandlerFunc) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.instead = h
}

// Requests returns the number of requests so far.
func (f *Fake) Requests() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests
}

func (f *Fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	f.requests++
	instead, response := f.instead, f.responses[r.URL.RequestURI()]
	f.mu.Unlock()
	switch {
	case instead != nil:
		instead(w, r)
	case response == nil:
		http.Error(w, `{"error_code":40403,"message":"not found"}`, http.StatusNotFound)
	default:
		json.NewEncoder(w).Encode(response)
	}
}
