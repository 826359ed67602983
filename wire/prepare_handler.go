package wire

// PrepareHandlerRequest has the cluster create or grow a group's dead-letter topic and
// the retry topic for Topic, and record that the group owns them. With an empty Topic
// it only records the topics that exist. It may be repeated.
type PrepareHandlerRequest struct{ Group, Topic string }

// PrepareHandlerResponse says that the live brokers know the ownership.
type PrepareHandlerResponse struct{}

func (*PrepareHandlerRequest) API() API { return APIPrepareHandler }

func (m *PrepareHandlerRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendString(AppendString(dst, m.Group), m.Topic)
}

func (m *PrepareHandlerRequest) Decode(r *Reader, _ Version) {
	m.Group, m.Topic = r.String(), r.String()
}

func (*PrepareHandlerResponse) API() API { return APIPrepareHandler }

func (*PrepareHandlerResponse) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*PrepareHandlerResponse) Decode(*Reader, Version) {}
