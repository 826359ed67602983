// Package registrytest has a schema registry for tests, which needs only Go.
package registrytest

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// A Schema is one version of a subject.
type Schema struct {
	Type       string      `json:"schemaType,omitempty"` // empty: Avro
	Text       string      `json:"schema"`
	References []Reference `json:"references,omitempty"`
	ID         uint32      `json:"id"`
}

// A Reference names a Schema.
type Reference struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// A Fake is the HTTP handler of a registry. The zero value has no schemas.
//
// It resolves an id as Confluent's registry does. A subject such as ":.pay:t-value" is in the context
// ".pay", which counts its own ids. Like Karapace for a schema with imports, it serializes no Protobuf.
type Fake struct {
	mu       sync.Mutex
	subjects map[string][]Schema
	uses     map[string][]Reference // by context prefix, such as ":.pay:" or ""; the index is the id less 1
	requests int
	instead  http.HandlerFunc
}

func contextOf(subject string) string {
	if !strings.HasPrefix(subject, ":.") {
		return ""
	}
	return subject[:strings.Index(subject[1:], ":")+2]
}

// Add registers the next version of a subject, and returns the frame of its records.
func (f *Fake) Add(subject string, s Schema) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.subjects == nil {
		f.subjects, f.uses = map[string][]Schema{}, map[string][]Reference{}
	}
	context := contextOf(subject)
	f.uses[context] = append(f.uses[context], Reference{subject, len(f.subjects[subject]) + 1})
	s.ID = uint32(len(f.uses[context]))
	f.subjects[subject] = append(f.subjects[subject], s)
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
	instead := f.instead
	f.mu.Unlock()
	if instead == nil {
		instead = f.Respond
	}
	instead(w, r)
}

// Respond serves a request as the registry. A handler that was passed to Instead may call it.
func (f *Fake) Respond(w http.ResponseWriter, r *http.Request) {
	if response := f.response(r.URL); response != nil {
		json.NewEncoder(w).Encode(response)
	} else {
		http.Error(w, `{"error_code":40403,"message":"not found"}`, http.StatusNotFound)
	}
}

func (f *Fake) response(u *url.URL) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	path := append(strings.Split(u.EscapedPath(), "/")[1:], "", "", "")
	switch path[0] {
	case "contexts":
		contexts := []string{"."}
		for _, context := range slices.Sorted(maps.Keys(f.uses)) {
			if context != "" {
				contexts = append(contexts, strings.Trim(context, ":"))
			}
		}
		return contexts
	case "schemas":
		id, _ := strconv.Atoi(path[2])
		use, found := f.resolve(id, u.Query().Get("subject"))
		if found && path[3] == "versions" {
			return []Reference{use}
		} else if found {
			return f.subjects[use.Subject][use.Version-1]
		}
	case "subjects":
		subject, _ := url.PathUnescape(path[1])
		var versions []int
		for i, s := range f.subjects[subject] {
			if path[3] == strconv.Itoa(i+1) {
				return s
			}
			versions = append(versions, i+1)
		}
		if path[3] == "" && versions != nil {
			return versions
		}
	}
	return nil
}

// resolve prefers the first context in which the subject has the id, and then takes the subject's own context.
func (f *Fake) resolve(id int, subject string) (Reference, bool) {
	context := contextOf(subject)
	for _, other := range slices.Sorted(maps.Keys(f.uses)) {
		if uses := f.uses[other]; id > 0 && id <= len(uses) && uses[id-1].Subject == other+subject {
			context = other
			break
		}
	}
	if id <= 0 || id > len(f.uses[context]) {
		return Reference{}, false
	}
	return f.uses[context][id-1], true
}
