package objstore

import (
	"context"
	"errors"
	"io"
	"iter"
	"net/url"
	"os"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
)

// ErrMissing says that the store works, but lacks an object or the requested part of it.
var ErrMissing = errors.New("the object is missing or truncated")

// ErrRetained says that a store refuses to remove what it keeps of deleted objects.
var ErrRetained = errors.New("the bucket keeps old versions of deleted objects, by Object Lock or for lack of s3:ListBucketVersions and s3:DeleteObjectVersion")

// ErrArchived says that an object exists, but cannot be read until an operator restores it.
var ErrArchived = errors.New("the bucket has archived the object; restore it there, and exempt the prefix from archiving")

// ErrVersionsDenied says that a bucket may hide objects, and refuses to list them.
var ErrVersionsDenied = errors.New("the bucket is versioned, so allow s3:ListBucketVersions to show what delete markers hide")

// ErrLockRefused says that a store will not extend a lock, however often it is asked.
var ErrLockRefused = errors.New("the bucket refuses to extend a lock, which needs s3:PutObjectRetention")

// A Store holds objects under slash-separated keys. Its methods block and are
// safe for concurrent use. A prefix ends in a slash.
type Store interface {
	// Put stores all of r atomically. After success the object is durable and
	// has been compared with a checksum of what was read from r. A *bytes.Buffer is sent
	// without a copy, and after a failure its bytes may still be in use.
	Put(ctx context.Context, key string, r io.Reader) error
	// Get fills p, which is not empty, with the object's bytes from off on. With ErrAltered,
	// p holds those that are authentic, and zeros for the others. A key that the broker
	// lacks is a wire.CodeStoreKey. If the object ends sooner, p begins with the bytes that
	// it has, and the error is ErrMissing.
	Get(ctx context.Context, key string, off int64, p []byte) error
	// Delete succeeds if the object is already gone.
	Delete(ctx context.Context, key string) error
	// DeleteVersions removes what a versioned bucket keeps of the deleted objects under
	// prefix that dead selects. It leaves current objects alone. It passes over the versions that
	// the bucket retains, and then fails with ErrRetained; call it again with the same sweep.
	DeleteVersions(ctx context.Context, prefix string, sweep *VersionSweep, dead func(key string) bool) error
	// List yields the objects under prefix. Those of one directory ascend by key.
	List(ctx context.Context, prefix string) iter.Seq2[Object, error]
	// ListKept is List for the keys above after, with the objects that a delete marker hides.
	// After ErrVersionsDenied it goes on with the current objects.
	ListKept(ctx context.Context, prefix, after string) iter.Seq2[KeptObject, error]
	// Lifetime returns what the bucket's rules mean for an object that is not empty.
	Lifetime(ctx context.Context, key string) (Lifetime, error)
	// ExtendLock replaces the lock of one version of an object.
	ExtendLock(ctx context.Context, key, version string, lock Lock) error
	// AbortUploads discards the unfinished uploads under prefix that dead selects.
	AbortUploads(ctx context.Context, prefix string, dead func(key string) bool) error
}

// An Object is an entry of a listing.
type Object struct {
	Key  string
	Size int64
}

// A KeptObject is a key of which the store has a version.
type KeptObject struct {
	Key    string
	Hidden bool // by a delete marker, whose removal brings it back
}

// Config locates a store.
type Config struct {
	URL      string // s3://bucket/prefix or file:///dir
	Endpoint string // of an S3 service; default: the AWS variables, then AWS itself
	Region   string // default: the AWS variables, then us-east-1
	// Addressing is "path" or "virtual". Anything else means virtual for AWS and
	// path for other endpoints.
	Addressing string
	// Credentials is "container" or "instance" for that metadata service. Anything
	// else means the AWS variables and files.
	Credentials string
	// Purpose begins the names of the broker settings that errors mention; default: "tier".
	Purpose string

	Keys   *Keyring            // may be nil
	FS     vfs.FS              // for file URLs
	Getenv func(string) string // default os.Getenv
	// Now dates signatures, which S3 refuses beyond 15 minutes, and expires credentials.
	// The default is the system clock.
	Now func() mem.Now
}

func (c Config) now() time.Time {
	if c.Now == nil {
		return time.Now()
	}
	return time.UnixMilli(c.Now().Wall)
}

var bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// Open checks c and returns its store without accessing it.
func Open(c Config) (Store, error) {
	b, err := openBackend(c)
	if err != nil {
		return nil, err
	}
	return encryptedStore{b, c.Keys}, nil
}

func openBackend(c Config) (backend, error) {
	if c.Getenv == nil {
		c.Getenv = os.Getenv
	}
	if c.Endpoint != "" && !strings.HasPrefix(strings.ToLower(c.URL), "s3://") {
		return nil, errors.New("tier-endpoint requires a tier-url of the form s3://bucket/prefix")
	}
	switch u, err := url.Parse(c.URL); {
	case err != nil || u.User != nil || u.RawQuery != "" || u.Fragment != "":
	case u.Scheme == "file" && (u.Host == "" || u.Host == "localhost") && path.IsAbs(u.Path):
		return &dirStore{fs: c.FS, root: path.Clean(u.Path)}, nil
	case u.Scheme == "s3" && bucketName.MatchString(u.Host):
		return newS3(c, u.Host, strings.TrimPrefix(path.Clean("/"+u.Path), "/"))
	}
	// The value is not repeated, since it may hold a secret.
	return nil, errors.New("tier-url must be s3://bucket/prefix or file:///absolute/dir, without credentials or a query")
}
