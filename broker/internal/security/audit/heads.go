package audit

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	headInterval = time.Minute
	storeTimeout = 20 * time.Second // of one upload, or the listing of one page
	headsPerPage = 1000
	maxPages     = 100_000 // 190 years of heads
)

// HeadsPrefix begins the keys of the heads. Only the keys are read, so the heads need no
// encryption key and outlast each one.
const HeadsPrefix = "audit/"

// HeadsConfig connects Heads to its broker. No function may block.
type HeadsConfig struct {
	Store        objstore.Store // nil: none is configured
	Cluster      wire.UUID
	Work         *work.Set
	Now          func() mem.Now
	Image        func() *coord.Image
	IsController func() bool
}

// Heads copies the end of the chain to the object store, as
//
//	audit/<cluster id>/<page>/<sequence number>-<hash>
//
// No head is ever replaced or deleted, and a check compares all of them with the trail.
// So a chain that was cut or rewritten stays evident after it has grown again. The pages
// count from 0, which lets a reader list the heads in bounded parts.
//
// Heads is safe for concurrent use.
type Heads struct {
	HeadsConfig
	ctx      context.Context
	cancel   context.CancelFunc
	listings *work.Queue

	stored  atomic.Int64          // the sequence number of the last upload
	busyAt  atomic.Int64          // the monotonic time at which the attempt in progress began; 0: none
	failure atomic.Pointer[error] // of the last attempt; nil if it succeeded

	// These belong to the task that uploads.
	last     wire.AuditChain
	page     int
	pageSize int // -1: not listed since this broker became the controller
}

// NewHeads starts the uploads, which only the controller makes.
func NewHeads(c HeadsConfig) *Heads {
	h := &Heads{HeadsConfig: c, pageSize: -1}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	if c.Store != nil {
		h.listings = c.Work.NewDetachedQueue("a listing of audit heads", 1, 16)
		c.Work.Every(c.Work.NewDetachedQueue("an upload of the audit head", 1, 1), headInterval, h.tick)
	}
	return h
}

// Close cancels the requests in flight.
func (h *Heads) Close() { h.cancel() }

func (h *Heads) tick() {
	h.busyAt.Store(int64(h.Now().Mono))
	defer h.busyAt.Store(0)
	if err := h.maybeUpload(); err != nil {
		h.failure.Store(&err)
	} else {
		h.failure.Store(nil)
	}
}

func (h *Heads) maybeUpload() error {
	if !h.IsController() {
		h.pageSize = -1
		return nil
	}
	// The saved head is replicated and flushed, so only a loss can take it out of the chain.
	image := h.Image()
	saved := savedHead(image)
	head := wire.AuditChain{Seq: saved.Seq, Hash: saved.Hash}
	if head.Hash == "" || head == h.last {
		return nil
	}
	if err := h.findOpenPage(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(h.ctx, storeTimeout)
	defer cancel()
	name := fmt.Sprintf("%020d-%s", head.Seq, head.Hash)
	if err := h.Store.Put(ctx, h.prefix(h.page)+name, strings.NewReader(name+"\n")); err != nil {
		return err
	}
	h.last = head
	h.pageSize++
	h.stored.Store(head.Seq)
	return nil
}

// findOpenPage advances to the first page that is not full. It asks the store, because
// a number from the disks could be set beyond a gap, where no reader looks.
func (h *Heads) findOpenPage() error {
	for h.pageSize < 0 || h.pageSize >= headsPerPage {
		if h.pageSize >= headsPerPage {
			h.page, h.pageSize = h.page+1, -1
		}
		heads, err := h.list(h.page)
		if err != nil {
			return err
		}
		h.pageSize = len(heads)
	}
	return nil
}

func (h *Heads) root() string { return fmt.Sprintf("%s%x/", HeadsPrefix, h.Cluster[:]) }

func (h *Heads) prefix(page int) string {
	return fmt.Sprintf("%s%06d/", h.root(), page)
}

// list blocks. It leaves out objects that are not heads. It includes hidden heads, since
// no lock keeps anyone from adding a delete marker.
func (h *Heads) list(page int) (heads []wire.AuditChain, _ error) {
	ctx, cancel := context.WithTimeout(h.ctx, storeTimeout)
	defer cancel()
	prefix := h.prefix(page)
	for o, err := range h.Store.ListKept(ctx, prefix, "") {
		if errors.Is(err, objstore.ErrVersionsDenied) {
			continue // see probe
		}
		if err != nil {
			return nil, err
		}
		if head, ok := parseHead(strings.TrimPrefix(o.Key, prefix)); ok {
			heads = append(heads, head)
		}
		if len(heads) > 10*headsPerPage { // two controllers overfill a page by a few at most
			return nil, fmt.Errorf("%s holds more heads than the brokers have written", prefix)
		}
	}
	return heads, nil
}

// firstAfter returns the first head of a later page, if there is one. The oldest locks end
// first, and a page that was then deleted must not end a check.
func (h *Heads) firstAfter(page int) ([]wire.AuditChain, error) {
	ctx, cancel := context.WithTimeout(h.ctx, storeTimeout)
	defer cancel()
	for o, err := range h.Store.ListKept(ctx, h.root(), h.prefix(page)) {
		if errors.Is(err, objstore.ErrVersionsDenied) {
			continue // see probe
		}
		if err != nil {
			return nil, err
		}
		number, name, _ := strings.Cut(strings.TrimPrefix(o.Key, h.root()), "/")
		later, _ := strconv.Atoi(number)
		if head, ok := parseHead(name); ok && page < later && later < maxPages {
			return []wire.AuditChain{head}, nil
		}
	}
	return nil, nil
}

// probe returns why hidden heads cannot be listed. A missing permission stops no upload and no check.
func (h *Heads) probe() error {
	ctx, cancel := context.WithTimeout(h.ctx, storeTimeout)
	defer cancel()
	for _, err := range h.Store.ListKept(ctx, h.prefix(0), "") {
		return err
	}
	return nil
}

func (h *Heads) read(page int) ([]wire.AuditChain, error) {
	if page == manageapi.HiddenHeadsProbe {
		return nil, h.probe()
	}
	heads, err := h.list(page)
	if err == nil && len(heads) == 0 {
		return h.firstAfter(page)
	}
	return heads, err
}

func parseHead(name string) (_ wire.AuditChain, ok bool) {
	number, text, _ := strings.Cut(name, "-")
	seq, badSeq := strconv.ParseInt(number, 10, 64)
	hash, badHash := hex.DecodeString(text)
	ok = badSeq == nil && seq > 0 && badHash == nil && len(hash) == sha256.Size
	return wire.AuditChain{Seq: seq, Hash: hex.EncodeToString(hash)}, ok
}

// List returns one page of the stored heads. It is empty after the last, and without a store.
// A page that is gone repeats a head of a later one.
func (h *Heads) List(_ *admission.Caller, page int, done func([]wire.AuditChain, error)) {
	list := func() {
		heads, err := h.read(page)
		if err != nil { // not a retriable code, so that the client reports the cause at once
			err = wire.Errorf(wire.CodeInternal, "cannot list the audit heads in the object store: %v", err)
		}
		done(heads, err)
	}
	switch {
	case page < 0 && page != manageapi.HiddenHeadsProbe:
		done(nil, wire.Errorf(wire.CodeInvalidRequest, "page %d is negative", page))
	case h.Store == nil:
		done(nil, nil)
	case !h.listings.Submit(list, func() { done(nil, wire.CodeInternal) }):
		done(nil, wire.Errorf(wire.CodeBusy, "too many listings of audit heads are waiting"))
	}
}

// Health reports a head that could not be stored.
func (h *Heads) Health(r *health.Report) {
	var why error
	if failure := h.failure.Load(); failure != nil {
		why = *failure
	} else if at := time.Duration(h.busyAt.Load()); at != 0 && h.Now().Mono-at > 2*headInterval {
		why = errors.New("the store does not respond") // a hung file system ignores the time-out
	}
	if why != nil && h.IsController() {
		cause := fmt.Sprintf("the head of the audit trail cannot be written to the object store: %v", why)
		r.Warning("audit_head_failing", cause, "teralog audit verify")
	}
}

// WriteMetrics writes the progress of the uploads.
func (h *Heads) WriteMetrics(w *metrics.Writer) {
	w.Gauge("teralog_audit_stored_head", "Number of the last audit record whose hash this broker wrote to the object store.",
		float64(h.stored.Load()))
}
