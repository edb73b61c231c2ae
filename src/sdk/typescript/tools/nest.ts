// A NestJS application, which tsc compiles with `module: commonjs`.

import "reflect-metadata";
import { Inject, Injectable, Module, type OnApplicationShutdown } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { type Client, connect } from "synod-client";
import { useLock } from "./use.js";

export type { TestGroup } from "synod-client/testing";

@Injectable()
class Deployer implements OnApplicationShutdown {
  constructor(@Inject("synod") readonly client: Client) {}

  onApplicationShutdown(): Promise<void> {
    return this.client.close();
  }
}

@Module({ providers: [{ provide: "synod", useFactory: () => connect() }, Deployer] })
class AppModule {}

void NestFactory.createApplicationContext(AppModule, { logger: false }).then(async (app) => {
  console.log(await useLock(app.get(Deployer).client));
  await app.close();
});
