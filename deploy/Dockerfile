# From the repository's root:  docker build -f deploy/Dockerfile -t teralog .
ARG GO_IMAGE=golang:1.27
ARG BASE_IMAGE=debian:stable-slim

FROM $GO_IMAGE AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags=-w -o /out/teralog .

FROM $BASE_IMAGE
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/teralog /src/deploy/kubernetes/teralog-pod /usr/local/bin/
RUN install -d -o 10001 -g 10001 /var/lib/teralog
USER 10001:10001
WORKDIR /var/lib/teralog
VOLUME /var/lib/teralog
EXPOSE 7400 7401 7480 9092
# Without a setting for auth, a new broker refuses this address. Mount a folder from
# `teralog cluster init` and run `serve --config`, or serve anyone with -e TERALOG_AUTH=none.
ENTRYPOINT ["teralog"]
CMD ["serve", "--data-dir", "data", "--listen", "0.0.0.0:7400"]
