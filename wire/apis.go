package wire

import "fmt"

//go:generate go run ./internal/wiregen ..

// An API numbers a kind of request. Numbers never change their meaning.
type API uint16

// NumAPIs is the length of an array that is indexed by known APIs.
const NumAPIs = len(apis)

// A Version numbers the form of one API's messages.
type Version uint16

// An apiRow is a row of the generated table apis.
type apiRow struct {
	name              string
	min, max          Version
	request, response func() Message // nil for the APIs of package peer
	memory            int            // heap a decoded request takes at most, per byte of its body
}

func fresh[T any, P interface {
	*T
	Message
}]() Message {
	return P(new(T))
}

// Known reports whether this build speaks the API in any version.
func (a API) Known() bool { return a > 0 && int(a) < len(apis) }

// MinVersion returns the oldest version of the API, which must be known.
func (a API) MinVersion() Version { return apis[a].min }

// MaxVersion returns the newest version of the API, which must be known.
func (a API) MaxVersion() Version { return apis[a].max }

// Supports reports whether this build speaks version v of the API.
func (a API) Supports(v Version) bool {
	return a.Known() && apis[a].min <= v && v <= apis[a].max
}

// String returns the API's name, such as Produce.
func (a API) String() string {
	if a.Known() {
		return apis[a].name
	}
	return fmt.Sprintf("API %d", uint16(a))
}

// IsPeer reports whether only brokers send the API, which must be known. Package peer has its messages.
func (a API) IsPeer() bool { return apis[a].request == nil }

// NewRequest returns an empty request of a known API of clients. See also peer.NewRequest.
func (a API) NewRequest() Message { return apis[a].request() }

// NewResponse returns an empty response of a known API of clients. See also peer.NewResponse.
func (a API) NewResponse() Message { return apis[a].response() }

// RequestMemory returns the bytes that a request of the API with a body of
// that many bytes may hold once decoded, the body included: what admission
// takes from a budget before it decodes. The API must be known.
func (a API) RequestMemory(body int) int64 { return int64(body) * int64(1+apis[a].memory) }

// APIs returns the versions this build speaks, as Hello's answer lists them.
func APIs() []APIRange {
	var all []APIRange
	for a := range API(len(apis)) {
		if a.Known() {
			all = append(all, APIRange{a, apis[a].min, apis[a].max})
		}
	}
	return all
}

// A Message is the body of a request or response.
type Message interface {
	// API returns the API the message belongs to.
	API() API
	// AppendTo appends the body in the form of version v.
	AppendTo(dst []byte, v Version) []byte
	// Decode replaces the message by the body at r, whose form is version v.
	// Slices of the message are used again; byte slices and batches alias the
	// reader's bytes. Faults stay in r: use DecodeBody for a whole body.
	Decode(r *Reader, v Version)
}

// DecodeBody decodes the whole of body into m through r. Bytes left over are
// an error, except in Hello, where they may be fields of a version yet to
// come. Errors wrap ErrCorrupt; a server answers them with INVALID_REQUEST.
func DecodeBody(r *Reader, m Message, v Version, body []byte) error {
	r.Reset(body)
	m.Decode(r, v)
	err := r.Err()
	if m.API() != APIHello {
		err = r.Finish()
	}
	if err != nil {
		return fmt.Errorf("%s version %d: %w", m.API(), v, err)
	}
	return nil
}
