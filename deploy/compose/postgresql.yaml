# PostgreSQL beside `orc dev --set postgres.url=postgres://orc:orc@127.0.0.1/orc`:
# docker compose -f deploy/compose/postgresql.yaml up -d

name: orc-postgresql

services:
  postgres:
    image: postgres:15
    environment:
      POSTGRES_USER: orc
      POSTGRES_PASSWORD: orc
    ports:
      - 127.0.0.1:5432:5432
    volumes:
      - postgres:/var/lib/postgresql/data

volumes:
  postgres:
