package schemaregistry

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/teralog/teralog/internal/schema/avro"
	"github.com/teralog/teralog/internal/schema/protobuf"
)

const maxReferences = 256 // direct and indirect

// A document is a schema as the registry returns it.
type document struct {
	ID         uint32 // only in the version of a subject
	SchemaType string // empty: Avro
	Schema     string
	References []reference
}

func (d document) format() string { return cmp.Or(d.SchemaType, formatAvro) }

type reference struct {
	Subject string
	Version int
}

// version includes deleted subjects, since records outlive the soft deletion of their schema.
func (f *fetch) version(ref reference) (d document, err error) {
	err = f.get(fmt.Sprintf("/subjects/%s/versions/%d?deleted=true", url.PathEscape(ref.Subject), ref.Version), &d)
	return d, err
}

// schema returns the schema with an id, ready to decode.
//
// Each context of a Confluent registry counts its own ids. Like Confluent's deserializer, schema
// sends the subject, and the registry picks the context in which that subject has this id.
func (f *fetch) schema(subject string, id uint32) (*Schema, error) {
	var root document
	path, query := fmt.Sprintf("/schemas/ids/%d", id), url.Values{"subject": {subject}}
	err := f.get(path+"?"+query.Encode(), &root)
	if err == errNotFound { // if the URL names a context, the id must be under the subject, which other naming strategies do not use
		clear(query)
		err = f.get(path, &root)
	}
	if err != nil {
		return nil, err
	}
	if len(root.References) == 0 || root.format() == formatJSON {
		return f.registry.parse(root, nil)
	}

	var uses []reference // all in the root's context, which the root does not tell
	query.Set("deleted", "true")
	if err := f.get(path+"/versions?"+query.Encode(), &uses); err != nil && !isUnsupported(err) {
		return nil, err
	}
	if len(uses) > 0 {
		qualify(root.References, uses[0].Subject)
	}
	references, err := f.references(root)
	if err != nil {
		return nil, err
	}
	return f.registry.parse(root, references)
}

// contextPrefix begins a subject outside the default context, as in ":.payments:orders-value".
const contextPrefix = ":."

// qualify puts references that name no context into the context of the subject that has them.
func qualify(references []reference, parent string) {
	rest, isQualified := strings.CutPrefix(parent, contextPrefix)
	context, _, _ := strings.Cut(rest, ":")
	for i, ref := range references[:min(len(references), maxReferences+1)] {
		if isQualified && !strings.HasPrefix(ref.Subject, contextPrefix) {
			references[i].Subject = fmt.Sprintf("%s%.255s:%s", contextPrefix, context, ref.Subject)
		}
	}
}

// references returns the texts of all schemas that root needs, each after those that it uses.
// It takes one round trip for each level and maxRequests references.
func (f *fetch) references(root document) (texts []string, _ error) {
	found := map[reference]document{}
	for level := []document{root}; len(level) > 0; {
		var missing []reference
		for _, user := range level {
			for _, ref := range user.References {
				if _, seen := found[ref]; seen {
					continue
				}
				if len(found) == maxReferences {
					return nil, fmt.Errorf("it exceeds the limit of %d references", maxReferences)
				}
				found[ref] = document{}
				missing = append(missing, ref)
			}
		}
		var err error
		level, err = concurrently(missing, f.referenced)
		if err != nil {
			return nil, err
		}
		for i, ref := range missing {
			found[ref] = level[i]
		}
	}

	var visit func(document)
	visit = func(user document) {
		for _, ref := range user.References {
			if d, unvisited := found[ref]; unvisited {
				delete(found, ref)
				visit(d)
				texts = append(texts, d.Schema)
			}
		}
	}
	visit(root)
	return texts, nil
}

func (f *fetch) referenced(ref reference) (document, error) {
	d, err := f.version(ref)
	if err != nil {
		return d, fmt.Errorf("its reference to version %d of %.200q: %w", ref.Version, ref.Subject, err)
	}
	qualify(d.References, ref.Subject)
	return d, nil
}

// parse handles one schema at a time, since parsing can take many times the memory of the text.
func (r *Registry) parse(root document, references []string) (s *Schema, err error) {
	r.parsing.Lock()
	defer r.parsing.Unlock()
	s = &Schema{format: root.format()}
	switch s.format {
	case formatAvro:
		s.avro, err = avro.Parse(root.Schema, references...)
	case formatProtobuf:
		s.protobuf, err = parseProtobuf(root.Schema, references)
	case formatJSON:
		var top struct{ Title string }
		_ = json.Unmarshal([]byte(root.Schema), &top) // the data is JSON already, so only the name is of use
		s.title = fmt.Sprintf("%.*s", maxNameLength, top.Title)
	default:
		err = fmt.Errorf("its type is %.40q; expected AVRO, PROTOBUF or JSON", s.format)
	}
	return s, err
}

func parseProtobuf(root string, references []string) (*protobuf.File, error) {
	var descriptors [][]byte
	for _, text := range append([]string{root}, references...) {
		// Some registries return what was registered, and some serializers register a descriptor.
		descriptor, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			descriptor, err = protobuf.Compile(text)
		}
		if err != nil {
			return nil, err
		}
		descriptors = append(descriptors, descriptor)
	}
	return protobuf.Parse(descriptors[0], descriptors[1:]...)
}
