# A public front end that asks a private service by its name.
name: greeter

services:
  web:
    image: busybox
    command: httpd -f -h /www
    stop_signal: SIGKILL
    ports: ["8080:80"]
    volumes: ["./web:/www:ro"]
    depends_on:
      greetings:
        condition: service_healthy

  greetings:
    image: busybox
    command: sh -c 'echo "$$GREETING" > /tmp/index.html && exec httpd -f -h /tmp'
    stop_signal: SIGKILL
    environment:
      GREETING: ${GREETING:-Hello}
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1/

x-bocage:
  home: [FR, DE, BE]
