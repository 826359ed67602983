package schemaregistry

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/schema/avro"
	"github.com/teralog/teralog/internal/schema/protobuf"
	"github.com/teralog/teralog/internal/text/units"
)

// Limits on one fetch.
const (
	requestTimeout = 10 * time.Second
	fetchTimeout   = time.Minute
	maxFetchBytes  = 8 << 20 // of all responses
	maxReferences  = 256     // direct and indirect
	maxKeyVersions = 32
)

// A failure is an error of the registry or the way to it, whereas other errors concern one schema.
type failure struct{ error }

func (f failure) Error() string        { return "the schema registry failed: " + f.error.Error() }
func (f failure) Unwrap() error        { return f.error }
func (f failure) Is(target error) bool { return target == ErrUnavailable }

var (
	errNotFound     = errors.New("not in the registry")
	errNoDescriptor = errors.New("the registry has it only as .proto text, and returns no descriptor for format=serialized")
)

// A statusError is an HTTP status other than 200.
type statusError int

func (status statusError) Error() string {
	advice := ""
	switch {
	case status == http.StatusNotFound:
		advice = "; check the path of the URL"
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		advice = "; check schema-registry-user, its password and its rights"
	case status/100 == 3:
		advice = "; redirects are not followed"
	}
	return fmt.Sprintf("status %d%s", int(status), advice)
}

// A fetch is the requests for one schema and its references, or for one subject.
type fetch struct {
	ctx      context.Context
	settings Settings
	password string
	client   *http.Client
	bytes    int // received so far
}

// run calls load with a new fetch. It reads the files each time, so a renewed certificate or
// password needs no restart.
func (r *Registry) run(ctx context.Context, load func(*fetch) ([]*Schema, error)) (_ []*Schema, bytes int, _ error) {
	login, err := r.Settings.load(r.ReadFile)
	if err != nil {
		return nil, 0, failure{err}
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	// Neither a proxy nor a redirect may lead to another address.
	f := &fetch{ctx: ctx, settings: r.Settings, password: login.password, client: &http.Client{
		Transport:     &http.Transport{DialContext: r.Dialer.DialContext, TLSClientConfig: login.tls},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       requestTimeout,
	}}
	defer f.client.CloseIdleConnections()
	schemas, err := load(f)
	return schemas, f.bytes, err
}

// get decodes the JSON at a path into v.
func (f *fetch) get(path string, v any) error {
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, strings.TrimRight(f.settings.URL, "/")+path, nil)
	if err != nil {
		return failure{err}
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if f.settings.User != "" {
		req.SetBasicAuth(f.settings.User, f.password)
	}
	resp, err := f.client.Do(req)
	if err != nil {
		return failure{cmp.Or(errors.Unwrap(err), err)} // without the URL, so that all schemas give one reason
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, int64(maxFetchBytes-f.bytes+1)))
	f.bytes += len(body)
	switch {
	case err != nil:
		return failure{err}
	case f.bytes > maxFetchBytes:
		return fmt.Errorf("with its references it exceeds the limit of %s", units.FormatSize(maxFetchBytes))
	case resp.StatusCode != http.StatusOK:
		return refusal(resp.StatusCode, body)
	case json.Unmarshal(body, v) != nil:
		return failure{errors.New("its response is not that of a registry; check the URL")}
	}
	return nil
}

// refusal explains a response whose status is not 200.
func refusal(status int, body []byte) error {
	var detail struct {
		Code int `json:"error_code"`
	}
	_ = json.Unmarshal(body, &detail)                               // a proxy's response has no code
	if status == http.StatusNotFound && detail.Code/100 == status { // 40401 to 40403: no such subject, version or schema
		return errNotFound
	}
	return failure{statusError(status)}
}

// A document is a schema as the registry returns it.
type document struct {
	ID         uint32 // only in the version of a subject
	SchemaType string // empty: Avro
	Schema     string
	References []reference
}

type reference struct {
	Subject string
	Version int
}

// path includes deleted subjects, since records outlive the soft deletion of their schema.
func (ref reference) path() string {
	return fmt.Sprintf("/subjects/%s/versions/%d?deleted=true", url.PathEscape(ref.Subject), ref.Version)
}

func (f *fetch) version(ref reference) (d document, err error) {
	err = f.get(ref.path(), &d)
	return d, err
}

// references returns all documents that root needs, each after those that it uses.
func (f *fetch) references(root document) (all []document, _ error) {
	seen := map[reference]bool{}
	var visit func(document) error
	visit = func(user document) error {
		for _, ref := range user.References {
			if seen[ref] {
				continue
			}
			seen[ref] = true
			if len(seen) > maxReferences {
				return fmt.Errorf("it exceeds the limit of %d references", maxReferences)
			}
			d, err := f.version(ref)
			if err != nil {
				return fmt.Errorf("its reference to version %d of %.200q: %w", ref.Version, ref.Subject, err)
			}
			if err := visit(d); err != nil {
				return err
			}
			all = append(all, d)
		}
		return nil
	}
	err := visit(root)
	return all, err
}

// schema returns the schema with an id, ready to decode.
func (f *fetch) schema(id uint32) (*Schema, error) {
	var root document
	if err := f.get(fmt.Sprintf("/schemas/ids/%d", id), &root); err != nil {
		return nil, err
	}
	root.ID = id
	s := &Schema{id: id, format: cmp.Or(root.SchemaType, formatAvro)}
	var err error
	switch s.format {
	case formatAvro:
		s.avro, err = f.parseAvro(root)
	case formatProtobuf:
		s.protobuf, err = f.parseProtobuf(root)
	case formatJSON:
		var top struct{ Title string }
		_ = json.Unmarshal([]byte(root.Schema), &top) // the data is JSON already, so only the name is of use
		s.title = top.Title
	default:
		err = fmt.Errorf("its type is %.40q; expected AVRO, PROTOBUF or JSON", s.format)
	}
	return s, err
}

func (f *fetch) parseAvro(root document) (*avro.Schema, error) {
	references, err := f.references(root)
	if err != nil {
		return nil, err
	}
	var texts []string
	for _, d := range references {
		texts = append(texts, d.Schema)
	}
	return avro.Parse(root.Schema, texts...)
}

func (f *fetch) parseProtobuf(root document) (*protobuf.File, error) {
	references, err := f.references(root)
	if err != nil {
		return nil, err
	}
	var descriptors [][]byte
	for _, d := range append([]document{root}, references...) {
		descriptor, err := f.descriptor(d)
		if err != nil {
			return nil, err
		}
		descriptors = append(descriptors, descriptor)
	}
	return protobuf.Parse(descriptors[0], descriptors[1:]...)
}

// descriptor returns a document's serialized FileDescriptorProto.
func (f *fetch) descriptor(d document) ([]byte, error) {
	// Some registries return what was registered, and some serializers register a descriptor.
	if descriptor, err := base64.StdEncoding.DecodeString(d.Schema); err == nil {
		return descriptor, nil
	}
	const refused = statusError(http.StatusInternalServerError) // although the registry has just served the text
	var serialized document
	err := f.get(fmt.Sprintf("/schemas/ids/%d?format=serialized", d.ID), &serialized)
	if errors.Is(err, refused) { // Karapace 6.1 serializes a schema with references only as the version of a subject
		var uses []reference
		if f.get(fmt.Sprintf("/schemas/ids/%d/versions?deleted=true", d.ID), &uses) == nil && len(uses) > 0 {
			err = f.get(uses[0].path()+"&format=serialized", &serialized)
		}
	}
	if errors.Is(err, refused) {
		return nil, errNoDescriptor
	}
	if err != nil {
		return nil, err
	}
	descriptor, err := base64.StdEncoding.DecodeString(serialized.Schema)
	if err != nil {
		return nil, errNoDescriptor
	}
	return descriptor, nil
}

// keySchemas returns the Avro schemas among the newest versions of a subject, oldest first.
func (f *fetch) keySchemas(subject string) (all []*Schema, _ error) {
	var versions []int
	err := f.get("/subjects/"+url.PathEscape(subject)+"/versions?deleted=true", &versions)
	if err != nil && err != errNotFound {
		return nil, err
	}
	for _, version := range versions[max(0, len(versions)-maxKeyVersions):] {
		d, err := f.version(reference{subject, version})
		if err != nil && err != errNotFound {
			return nil, err
		}
		// A schema that needs references is no string or number.
		if parsed, err := avro.Parse(d.Schema); err == nil && cmp.Or(d.SchemaType, formatAvro) == formatAvro {
			all = append(all, &Schema{id: d.ID, format: formatAvro, avro: parsed})
		}
	}
	return all, nil
}
