// Package objstore stores immutable objects in an S3 bucket or a directory.
//
// The S3 client takes credentials from the standard AWS variables or the shared
// credentials file. It never contacts an instance metadata service.
package objstore
