FROM busybox
COPY index.html /www/
USER 1000
EXPOSE 8080
# httpd has no handler for SIGTERM, which process 1 therefore ignores.
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-v", "-p", "8080", "-h", "/www"]
