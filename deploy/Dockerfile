# The image that deploy/helm/dure runs: docker build -f deploy/Dockerfile -t dure:0.7.0 .
# It holds the package as `npm run build` makes it. The native packages bring their binaries along, so no script is run.

FROM node:26-slim AS packages
WORKDIR /app
COPY package.json package-lock.json ./
# Two optional peer dependencies: the Kubernetes client for the autoscaler and the pod hooks, the S3 client for backups.
RUN npm pkg set "dependencies.@kubernetes/client-node=$(npm pkg get 'peerDependencies.@kubernetes/client-node' | tr -d '"')" \
  && npm pkg set "dependencies.@aws-sdk/client-s3=$(npm pkg get 'peerDependencies.@aws-sdk/client-s3' | tr -d '"')" \
  && npm pkg delete 'devDependencies.@kubernetes/client-node' 'devDependencies.@aws-sdk/client-s3' \
  && npm ci --omit=dev --ignore-scripts

FROM node:26-slim AS build
WORKDIR /app
COPY . .
RUN npm ci --ignore-scripts && node scripts/build.ts

FROM node:26-slim
LABEL org.opencontainers.image.title="dure" org.opencontainers.image.licenses="Apache-2.0"
ENV NODE_ENV=production
WORKDIR /app
COPY --from=packages /app/node_modules ./node_modules
COPY package.json LICENSE ./
COPY --from=build /app/dist ./dist
COPY src/main/bin.mjs ./src/main/
RUN chmod +x src/main/bin.mjs && ln -s /app/src/main/bin.mjs /usr/local/bin/dure && install -d -o node -g node /data /secrets
# The id of "node" in this image. Node.js takes SIGTERM as process 1: Dure listens for it.
USER 1000
# Other containers and the host reach it by the address of this one. They are refused until DURE_PASSWORD is set.
ENV DURE_DATA_DIR=/data DURE_BIND=0.0.0.0
VOLUME /data
EXPOSE 6371 7371 8371
ENTRYPOINT ["dure"]
CMD ["start"]
