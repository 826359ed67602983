package coord

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Command asks for a change of the metadata. Its slices belong to the Coord
// once it is submitted.
type Command interface {
	// decide adds to d the records that carry the command out. After an error
	// they are discarded.
	decide(d *decision) error
}

// A Result is what a command did.
type Result struct {
	Offset wire.Offset  // of the metadata entry that applied it, or that its answer rests on; its index less 1
	Topic  wire.TopicID // created, altered or deleted
	First  wire.ProducerID
	Count  int64 // of producer ids, from First on
}

// MaxBatch is the most partitions or topics that one command may list.
const MaxBatch = 10_000

// Barrier changes nothing. Once it is answered, the image shows every change
// that was committed before it was submitted.
type Barrier struct{}

func (Barrier) decide(d *decision) error {
	d.needsEntry = true
	return nil
}

// The numbers under which commands are forwarded. They never change meaning; 3 and 4 are retired.
const (
	commandCreateTopic       = 1
	commandDeleteTopic       = 2
	commandAllocateProducers = 5
	commandBarrier           = 6
	commandAs                = 7
	commandAddPartitions     = 19
)

// clusterCommands lists the commands from commandAs on by number. Their fields are
// their layout, so a released one never gains, loses or reorders a field.
var clusterCommands = [...]Command{
	commandAs: As{},

	8:  RaiseLevel{},
	9:  RegisterBroker{},
	10: UnfenceBroker{},
	11: FenceBroker{},
	12: StopBroker{},
	13: SetFailedDirs{},
	14: LeaveISR{},
	15: AlterISR{},
	16: ReportLogEnds{},
	17: ConfirmDeleted{},
	18: AlterTopic{},
	19: AddPartitions{},
	20: CreateInternalTopic{},
	21: Put{},
	22: TransferLeader{},
	23: ElectUnclean{},
	24: Reassign{},
	25: DrainBroker{},
	26: DecommissionBroker{},
	27: SetVoters{},
	28: UndeleteTopic{},
	29: PurgeTopic{},
	30: EndDirMove{},
	31: RestoreTopic{},
	32: MirrorTopic{},
	33: DemoteBroker{},
	34: DeclareLoss{},
	35: CopyFence{},
	36: AlterDefaults{},
	37: placed{Command: AddPartitions{}},
	38: ImportTopic{},
	39: OfferLogs{},
	40: DisputeLeaders{},
	41: ListQueue{},
}

const commandVersion = 1

// AppendCommand appends
//
//	| version u8 = 1 | command u8 |
//	| 1: request UUID | name | partitions i32 | replication i16 | settings: count, { key | value } … | validateOnly u8 |
//	| 2: request UUID | id u64 |
//	| 5: count i64 |
//	| 6: nothing |
//	| 7 and above: the command's fields, integers as varints |
func AppendCommand(dst []byte, cmd Command) []byte {
	return appendCommand(append(dst, commandVersion), cmd)
}

func appendCommand(dst []byte, cmd Command) []byte {
	if p, ok := splitPlacement(cmd); ok {
		cmd = p
	}
	switch c := cmd.(type) {
	case CreateTopic:
		dst = append(append(dst, commandCreateTopic), c.Request[:]...)
		dst = wire.AppendBytes(dst, []byte(c.Name))
		dst = wire.Append16(wire.Append32(dst, c.Partitions), c.Replication)
		dst = appendSettings(wire.AppendCount(dst, len(c.Settings)), c.Settings)
		return wire.AppendBool(dst, c.ValidateOnly)
	case DeleteTopic:
		return wire.Append64(append(append(dst, commandDeleteTopic), c.Request[:]...), c.ID)
	case AllocateProducers:
		return wire.Append64(append(dst, commandAllocateProducers), c.Count)
	case Barrier:
		return append(dst, commandBarrier)
	}
	number := commandNumber(cmd)
	if number < commandAs {
		panic(fmt.Sprintf("BUG: %T cannot be forwarded", cmd))
	}
	f := codec{out: append(dst, byte(number))}
	codeCommand(&f, cmd)
	return f.out
}

// commandNumber returns the index of cmd's type in clusterCommands, or -1.
func commandNumber(cmd Command) int {
	return slices.IndexFunc(clusterCommands[:], func(known Command) bool {
		return reflect.TypeOf(known) == reflect.TypeOf(cmd)
	})
}

// codeCommand encodes cmd, or decodes a command of its type and returns that. A command
// whose layout is not simply its fields has a code method.
func codeCommand(c *codec, cmd Command) Command {
	if custom, ok := cmd.(interface{ code(*codec) Command }); ok {
		return custom.code(c)
	}
	v := reflect.New(reflect.TypeOf(cmd)).Elem()
	v.Set(reflect.ValueOf(cmd))
	codeFields(c, v)
	return v.Interface().(Command)
}

func appendSettings(dst []byte, settings []wire.Setting) []byte {
	for _, s := range settings {
		dst = wire.AppendBytes(wire.AppendBytes(dst, []byte(s.Key)), []byte(s.Value))
	}
	return dst
}

// ReadCommand reads what AppendCommand wrote, and nothing else. The command
// does not alias b.
func ReadCommand(b []byte) (Command, error) {
	r := wire.NewReader(b)
	if v := r.U8(); r.Err() == nil && v != commandVersion {
		return nil, fmt.Errorf("command of version %d: %w", v, storage.ErrNewer)
	}
	cmd := readCommand(r, true)
	return cmd, r.Finish()
}

func readCommand(r *wire.Reader, outermost bool) Command {
	number := int(r.U8())
	switch number {
	case commandCreateTopic:
		return readCreateTopic(r)
	case commandDeleteTopic:
		return DeleteTopic{Request: r.UUID(), ID: wire.TopicID(r.U64())}
	case commandAllocateProducers:
		return AllocateProducers{Count: r.I64()}
	case commandBarrier:
		return Barrier{}
	}
	if number < commandAs || number >= len(clusterCommands) || number == commandAs && !outermost {
		r.Failf("command %d", number)
		return nil
	}
	return codeCommand(&codec{in: r}, clusterCommands[number])
}

func readCreateTopic(r *wire.Reader) CreateTopic {
	c := CreateTopic{Request: r.UUID(), Name: r.String(), Partitions: r.I32(), Replication: r.I16()}
	for range r.Count(2) {
		c.Settings = append(c.Settings, wire.Setting{Key: r.String(), Value: r.String()})
	}
	c.ValidateOnly = r.Bool()
	return c
}

// requestID returns the id under which a command is remembered, or zero.
func requestID(cmd Command) wire.UUID {
	if c, ok := cmd.(interface{ requestID() wire.UUID }); ok {
		return c.requestID()
	}
	return wire.UUID{}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum identifies a command, so that a request id reused for another one
// does not get the old result. Checksums are stored: their input never changes.
func checksum(cmd Command) uint32 {
	if requestID(cmd) == (wire.UUID{}) {
		return 0
	}
	if p, ok := splitPlacement(cmd); ok {
		cmd = p
	}
	var b []byte
	switch c := cmd.(type) {
	case CreateTopic:
		b = wire.AppendBytes([]byte{byte(kindTopicCreated)}, []byte(c.Name))
		b = appendSettings(wire.Append32(wire.Append32(b, c.Partitions), int32(c.Replication)), c.Settings)
	case DeleteTopic:
		b = wire.Append64([]byte{byte(kindTopicDeleted)}, c.ID)
	default:
		b = appendCommand(nil, cmd)
	}
	return crc32.Checksum(b, castagnoli)
}
