# Jaeger beside `orc dev --set otlp.endpoint=http://127.0.0.1:4318`:
# docker compose -f deploy/compose/opentelemetry.yaml up -d
# Jaeger keeps its traces in memory, and shows them on port 16686.

name: orc-opentelemetry

services:
  jaeger:
    image: jaegertracing/jaeger:2.10.0
    ports:
      - 127.0.0.1:4318:4318
      - 127.0.0.1:16686:16686
