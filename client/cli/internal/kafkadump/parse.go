package kafkadump

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

// maxLineBytes holds the JSON of Kafka's largest metadata batch, of 8 MiB.
const maxLineBytes = 64 << 20

// The types of the records that matter.
const (
	setRecord    = "USER_SCRAM_CREDENTIAL_RECORD"
	removeRecord = "REMOVE_USER_SCRAM_CREDENTIAL_RECORD"
	beginRecord  = "BEGIN_TRANSACTION_RECORD"
	endRecord    = "END_TRANSACTION_RECORD"
	abortRecord  = "ABORT_TRANSACTION_RECORD"
)

// mechanisms has Kafka's numbers.
var mechanisms = map[int]wire.Mechanism{1: wire.SCRAMSHA256, 2: wire.SCRAMSHA512}

// A record changes a verifier, or begins or ends a transaction.
type record struct {
	offset   int64
	kind     string
	user     string
	verifier wire.Verifier // only the mechanism in a removal
}

// A file is the dump of one snapshot or log segment.
type file struct {
	first, next int64 // its offsets, excluding next; a snapshot counts its own from 0
	batchEnd    int64 // the offset after the current batch
	control     bool  // the current batch has no payloads
	records     []record

	snapshot bool
	covers   int64 // the snapshot replaces the log below this offset
	footer   bool
}

// A Dump collects dumped files. The zero value is empty.
type Dump struct {
	files   []*file
	current *file // nil between files
}

var (
	logLine      = regexp.MustCompile(`^Log starting offset: (\d{1,18})$`)
	snapshotLine = regexp.MustCompile(`^Snapshot end offset: (\d{1,18}), epoch: \d+$`)
	batchLine    = regexp.MustCompile(`^baseOffset: (\d{1,18}) lastOffset: (\d{1,18}) `)
	damageLine   = regexp.MustCompile(`^Found \d+ invalid bytes`)

	errNoRecords = errors.New("records are missing or not decoded; give the whole output of kafka-dump-log.sh, " +
		"with --cluster-metadata-decoder and without --skip-record-metadata")
	errDamaged = errors.New("the dumped file is damaged, or was being written; dump it again, or use another controller's files")
)

// Read adds the files that r has the dump of. After an error d must not be used.
func (d *Dump) Read(r io.Reader) error {
	lines, number, before := bufio.NewScanner(textfile.NewReader(r)), 0, len(d.files)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		number++
		line := strings.TrimSpace(textfile.TrimMark(lines.Text()))
		if err := d.parseLine(line); err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("line %d: %w", number+1, err)
	}
	if err := d.endFile(); err != nil {
		return fmt.Errorf("line %d: %w", number, err)
	}
	if len(d.files) == before {
		return errors.New("no metadata snapshot or log found; give the output of kafka-dump-log.sh --cluster-metadata-decoder")
	}
	return nil
}

// parseLine ignores what it does not know, such as the tool's log messages. The offsets show if that was a record.
func (d *Dump) parseLine(line string) error {
	isRecord, isBatch := strings.HasPrefix(line, "|"), strings.HasPrefix(line, "baseOffset: ")
	switch {
	case (isRecord || isBatch) && d.current == nil:
		return errors.New("the line with the file's starting or end offset is missing; give the whole output of kafka-dump-log.sh")
	case isRecord:
		return d.current.parseRecord(line)
	case isBatch:
		return d.current.parseBatch(line)
	case strings.HasPrefix(line, "Dumping "):
		return d.endFile()
	case line == "KRaft bootstrap snapshot": // the log repeats its records
		return d.beginFile(&file{snapshot: true})
	case damageLine.MatchString(line):
		return errDamaged
	}
	if m := logLine.FindStringSubmatch(line); m != nil {
		first := number(m[1])
		return d.beginFile(&file{first: first, next: first, batchEnd: first})
	}
	if m := snapshotLine.FindStringSubmatch(line); m != nil {
		return d.beginFile(&file{snapshot: true, covers: number(m[1])})
	}
	return nil
}

// number returns -1 for anything but a number.
func number(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return -1
	}
	return n
}

func (d *Dump) beginFile(f *file) error {
	err := d.endFile()
	d.files, d.current = append(d.files, f), f
	return err
}

func (d *Dump) endFile() error {
	f := d.current
	d.current = nil
	switch {
	case f == nil:
	case f.next != f.batchEnd:
		return errNoRecords
	case f.covers > 0 && !f.footer:
		return errors.New("the snapshot ends before its footer; give the whole output of kafka-dump-log.sh")
	}
	return nil
}

func (f *file) parseBatch(line string) error {
	m := batchLine.FindStringSubmatch(line)
	switch {
	case m == nil || f.next != f.batchEnd || number(m[1]) != f.next:
		return errNoRecords
	case strings.HasSuffix(line, "isvalid: false"):
		return errDamaged
	}
	f.batchEnd, f.control = number(m[2])+1, strings.Contains(line, " isControl: true ")
	return nil
}

// field returns the number that follows a label in a record's line, or -1.
func field(line, label string) int64 {
	_, rest, _ := strings.Cut(line, label)
	value, _, _ := strings.Cut(rest, " ")
	return number(value)
}

func (f *file) parseRecord(line string) error {
	head, payload, _ := strings.Cut(line, " payload: ")
	r := record{offset: field(head, "| offset: ")}
	if r.offset != f.next || f.next >= f.batchEnd {
		return errNoRecords
	}
	f.next++
	if f.control {
		f.footer = strings.Contains(head, "SnapshotFooter")
		return nil
	}
	if strings.HasPrefix(payload, "Error at ") {
		return errors.New("the dump tool could not decode this record; use the tool of the cluster's own Kafka version")
	}
	rest, decoded := strings.CutPrefix(payload, `{"type":"`)
	if !decoded || !strings.HasSuffix(payload, "}}") {
		return errNoRecords
	}
	switch r.kind, _, _ = strings.Cut(rest, `"`); r.kind {
	case setRecord, removeRecord:
		if err := r.parseCredential(payload, field(head, " valueSize: ")); err != nil {
			return err
		}
	case beginRecord, endRecord, abortRecord:
	default:
		return nil
	}
	f.records = append(f.records, r)
	return nil
}

func (r *record) parseCredential(payload string, valueBytes int64) error {
	var parsed struct {
		Version int
		Data    struct {
			Name                       string
			Mechanism                  int
			Salt, StoredKey, ServerKey []byte
			Iterations                 uint32
		}
	}
	err := json.Unmarshal([]byte(payload), &parsed)
	c := parsed.Data
	switch {
	case err != nil:
		return errors.New("the SCRAM record is malformed")
	case parsed.Version != 0 || mechanisms[c.Mechanism] == "":
		return fmt.Errorf("the SCRAM record has version %d and mechanism %d; only version 0 with SHA-256 or SHA-512 is known", parsed.Version, c.Mechanism)
	}
	r.user = c.Name
	r.verifier = wire.Verifier{Mechanism: mechanisms[c.Mechanism], Iterations: c.Iterations, Salt: c.Salt, StoredKey: c.StoredKey, ServerKey: c.ServerKey}
	// Java prints ? for what its locale lacks, which would give the password to another name.
	mayBeGarbled := strings.ContainsFunc(r.user, func(c rune) bool { return c == '?' || c >= utf8.RuneSelf })
	if mayBeGarbled && valueBytes != r.encodedBytes() {
		return fmt.Errorf("the name %.80q has lost characters; dump again with LC_ALL=C.UTF-8, and save the output as UTF-8", r.user)
	}
	return nil
}

// encodedBytes returns the size of a SCRAM record in Kafka's log.
func (r *record) encodedBytes() int64 {
	const fixed, iterations = 5, 4 // frame version, type, version, mechanism and count of tags
	compact := func(n int) int { return len(binary.AppendUvarint(nil, uint64(n+1))) + n }
	size, v := fixed+compact(len(r.user)), r.verifier
	if r.kind == setRecord {
		size += compact(len(v.Salt)) + compact(len(v.StoredKey)) + compact(len(v.ServerKey)) + iterations
	}
	return int64(size)
}
