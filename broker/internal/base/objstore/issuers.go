package objstore

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/textfile"
)

// issued has the fields of every issuer's response.
type issued struct {
	Version             int
	AccessKeyID         string `json:"AccessKeyId" xml:"AccessKeyId"`
	SecretAccessKey     string
	SessionToken, Token string
	Expiration          time.Time // zero: never
}

const maxIssuedBytes = 1 << 20

// errMalformed stands for a parser's error, which might quote a secret.
var errMalformed = errors.New("the response is not a credentials document in AWS's format")

func parseIssued(body []byte) (issued, error) {
	var got struct {
		issued
		Expiration string
	}
	lines, err := textfile.Lines(body)
	if err != nil || json.Unmarshal([]byte(strings.Join(lines, "\n")), &got) != nil {
		return issued{}, errMalformed
	}
	// Scripts also write a space for the T, or an offset without a colon.
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
		if got.issued.Expiration, err = time.Parse(layout, strings.Replace(got.Expiration, " ", "T", 1)); err == nil || got.Expiration == "" {
			return got.issued, nil
		}
	}
	return issued{}, errors.New("its Expiration is not a time with a zone, such as 2030-01-02T15:04:05Z")
}

// ask returns the body of a response, also with the error for a status other than 200.
func ask(ctx context.Context, client *http.Client, method, url, body string, header http.Header) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxIssuedBytes))
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s responded with HTTP status %d", req.URL.Host, resp.StatusCode)
	}
	return text, err
}

// readToken is called for each refresh, since the platform rotates the file.
func readToken(file string) (string, error) {
	text, err := textfile.Read(file)
	return strings.TrimSpace(string(text)), err
}

// webIdentity exchanges an OpenID Connect token at STS, by an unsigned request.
func (k *keychain) webIdentity(tokenFile, role, session string) *issuer {
	endpoint := "https://sts." + k.region + ".amazonaws.com"
	if strings.HasPrefix(k.region, "cn-") {
		endpoint += ".cn"
	}
	endpoint = cmp.Or(k.getenv("AWS_ENDPOINT_URL_STS"), k.getenv("AWS_ENDPOINT_URL"), endpoint)
	return &issuer{"web identity", tokenFile + "\n" + role, func(ctx context.Context) (issued, error) {
		token, err := readToken(tokenFile)
		if err != nil || token == "" || role == "" {
			return issued{}, cmp.Or(err, errors.New("it needs a token in the file, and AWS_ROLE_ARN or the profile's role_arn"))
		}
		form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"},
			"RoleArn": {role}, "RoleSessionName": {cmp.Or(session, "teralog")}, "WebIdentityToken": {token}}
		body, err := ask(ctx, k.sts, http.MethodPost, endpoint, form.Encode(), http.Header{"Content-Type": {"application/x-www-form-urlencoded"}})
		var resp struct {
			Issued issued `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
			Error  struct{ Code, Message string }
		}
		if xml.Unmarshal(body, &resp) != nil {
			return issued{}, cmp.Or(err, errMalformed)
		}
		if err != nil {
			err = fmt.Errorf("role %q: %w, code %.60q: %.200q", role, err, resp.Error.Code, strings.ReplaceAll(resp.Error.Message, token, "(token)"))
		}
		return resp.Issued, err
	}}
}

// The fixed addresses of AWS's services on a host.
const (
	ecsAgent, eksAgent, eksAgentV6 = "169.254.170.2", "169.254.170.23", "fd00:ec2::23"
	instanceService                = "169.254.169.254"
)

// containerURL refuses plaintext that would leave the host.
func containerURL(relative, full string) (string, error) {
	if relative != "" {
		return "http://" + ecsAgent + "/" + strings.TrimPrefix(relative, "/"), nil
	}
	if u, err := url.Parse(full); err == nil {
		ip, _ := netip.ParseAddr(u.Hostname())
		if u.Scheme == "https" || u.Scheme == "http" && (ip.IsLoopback() || slices.Contains([]string{"localhost", ecsAgent, eksAgent, eksAgentV6}, u.Hostname())) {
			return full, nil
		}
	}
	return "", errors.New("set AWS_CONTAINER_CREDENTIALS_RELATIVE_URI, or AWS_CONTAINER_CREDENTIALS_FULL_URI with https, a loopback address or that of the ECS or EKS agent")
}

// askContainer serves ECS task roles and EKS Pod Identity.
func (k *keychain) askContainer(ctx context.Context) (issued, error) {
	endpoint, err := containerURL(k.getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), k.getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
	token, header := k.getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN"), http.Header{}
	if file := k.getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" && err == nil {
		token, err = readToken(file)
	}
	if err != nil {
		return issued{}, err
	}
	if token != "" {
		header.Set("Authorization", token)
	}
	body, err := ask(ctx, k.local, http.MethodGet, endpoint, "", header)
	if err != nil {
		return issued{}, err
	}
	return parseIssued(body)
}

// askInstance gets the credentials of an EC2 instance's role, by IMDSv2.
func (k *keychain) askInstance(ctx context.Context) (issued, error) {
	if strings.EqualFold(k.getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		return issued{}, errors.New("AWS_EC2_METADATA_DISABLED forbids it")
	}
	base := strings.TrimRight(cmp.Or(k.getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "http://"+instanceService), "/") + "/latest/"
	token, err := ask(ctx, k.local, http.MethodPut, base+"api/token", "", http.Header{"X-Aws-Ec2-Metadata-Token-Ttl-Seconds": {"300"}})
	if err != nil {
		return issued{}, fmt.Errorf("no session token (a container needs a hop limit of 2): %w", err)
	}
	roles, header := base+"meta-data/iam/security-credentials/", http.Header{"X-Aws-Ec2-Metadata-Token": {string(token)}}
	role, err := ask(ctx, k.local, http.MethodGet, roles, "", header)
	if err != nil {
		return issued{}, fmt.Errorf("no role (attach an instance profile): %w", err)
	}
	body, err := ask(ctx, k.local, http.MethodGet, roles+strings.TrimSpace(string(role)), "", header)
	if err != nil {
		return issued{}, err
	}
	return parseIssued(body)
}
