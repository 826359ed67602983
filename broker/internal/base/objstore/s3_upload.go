package objstore

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

// S3 takes up to 10,000 parts, all but the last of at least 5 MiB.
const (
	partBytes     = 8 << 20
	maxParts      = 10_000
	partsInFlight = 3
)

// partBuffers are returned only after a successful request: after a failed one
// net/http may still be reading the body.
var partBuffers = sync.Pool{New: func() any { return new([partBytes]byte) }}

// releasePart follows the upload of what readPart returned.
func releasePart(r io.Reader, p []byte) {
	if _, lent := r.(*bytes.Buffer); !lent {
		partBuffers.Put((*[partBytes]byte)(p[:partBytes]))
	}
}

// readPart returns the next part of r, which is short only at the end.
func (s *s3Store) readPart(r io.Reader) ([]byte, error) {
	if b, ok := r.(*bytes.Buffer); ok {
		return b.Next(s.partBytes), nil
	}
	p := partBuffers.Get().(*[partBytes]byte)[:0]
	for len(p) < s.partBytes {
		n, err := r.Read(p[len(p):s.partBytes])
		if p = p[:len(p)+n]; err == io.EOF {
			break
		} else if err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (s *s3Store) Put(ctx context.Context, key string, r io.Reader) error {
	first, err := s.readPart(r)
	if err != nil {
		return err
	}
	if len(first) == s.partBytes {
		return s.putMultipart(ctx, key, first, r)
	}
	if err = s.do(ctx, &request{method: http.MethodPut, key: key, body: first}); err == nil {
		releasePart(r, first)
	}
	return err
}

type uploadedPart struct {
	PartNumber    int
	ETag          string
	ChecksumCRC32 string `xml:",omitempty"`
}

const algorithmHeader, checksumHeader = "X-Amz-Checksum-Algorithm", "X-Amz-Checksum-Crc32"

type multipartUpload struct {
	XMLName struct{} `xml:"InitiateMultipartUploadResult"`
	ID      string   `xml:"UploadId"`

	key string
	crc bool // the store has agreed to verify parts by CRC32, which costs far less than SHA-256
}

func (s *s3Store) beginUpload(ctx context.Context, key string) (*multipartUpload, error) {
	upload := &multipartUpload{key: key}
	req := &request{method: http.MethodPost, key: key, query: url.Values{"uploads": {""}}, header: http.Header{algorithmHeader: {"CRC32"}}, result: upload}
	err := s.do(ctx, req)
	if req.status == http.StatusBadRequest || req.status == http.StatusNotImplemented {
		req.header = nil
		err = s.do(ctx, req)
	}
	upload.crc = req.answer.Get(algorithmHeader) == "CRC32"
	return upload, err
}

func (s *s3Store) putPart(ctx context.Context, upload *multipartUpload, part *uploadedPart, body []byte) error {
	req := &request{method: http.MethodPut, key: upload.key, body: body, query: url.Values{"uploadId": {upload.ID}, "partNumber": {strconv.Itoa(part.PartNumber)}}}
	if upload.crc {
		part.ChecksumCRC32 = base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body)))
		req.header = http.Header{checksumHeader: {part.ChecksumCRC32}}
	}
	if err := s.do(ctx, req); err != nil {
		return err
	}
	if upload.crc && req.answer.Get(checksumHeader) != part.ChecksumCRC32 {
		return fmt.Errorf("the store did not confirm the checksum of part %d of %s", part.PartNumber, upload.key)
	}
	part.ETag = req.answer.Get("ETag")
	return nil
}

func (s *s3Store) putMultipart(ctx context.Context, key string, first []byte, rest io.Reader) error {
	upload, err := s.beginUpload(ctx, key)
	if err != nil {
		return err
	}
	parts, err := s.putParts(ctx, upload, first, rest)
	if err == nil {
		err = s.complete(ctx, key, upload.ID, parts)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		s.abort(ctx, key, upload.ID) // else AbortUploads does
	}
	return err
}

func (s *s3Store) complete(ctx context.Context, key, upload string, parts []*uploadedPart) error {
	body, err := xml.Marshal(struct {
		XMLName struct{} `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUpload"`
		Part    []*uploadedPart
	}{Part: parts})
	if err != nil {
		return err
	}
	var result struct {
		XMLName struct{} `xml:"CompleteMultipartUploadResult"`
	}
	return s.do(ctx, &request{method: http.MethodPost, key: key, query: url.Values{"uploadId": {upload}}, body: body, result: &result})
}

func (s *s3Store) abort(ctx context.Context, key, upload string) error {
	return ignoreMissing(s.do(ctx, &request{method: http.MethodDelete, key: key, query: url.Values{"uploadId": {upload}}}))
}

func (s *s3Store) AbortUploads(ctx context.Context, prefix string, dead func(string) bool) error {
	query := url.Values{"uploads": {""}, "prefix": {s.prefix + prefix}}
	for {
		var page struct {
			Upload []struct {
				Key string
				ID  string `xml:"UploadId"`
			}
			IsTruncated bool
			NextKey     string `xml:"NextKeyMarker"`
			NextID      string `xml:"NextUploadIdMarker"`
		}
		if err := s.do(ctx, &request{method: http.MethodGet, query: query, result: &page}); err != nil {
			return err
		}
		for _, u := range page.Upload {
			if key := strings.TrimPrefix(u.Key, s.prefix); strings.HasPrefix(key, prefix) && dead(key) {
				if err := s.abort(ctx, key, u.ID); err != nil {
					return err
				}
			}
		}
		if !page.IsTruncated {
			return nil
		}
		if page.NextKey == query.Get("key-marker") && page.NextID == query.Get("upload-id-marker") {
			return errEndlessListing
		}
		query.Set("key-marker", page.NextKey)
		query.Set("upload-id-marker", page.NextID)
	}
}
